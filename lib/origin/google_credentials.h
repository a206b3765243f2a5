// Finds the endpoint and the credentials for Google Cloud Storage, where Google's clients look.
#pragma once

#include "origin/metadata_service.h"

namespace p2p::origin {

bool is_in_google_cloud(const std::string& dmi_folder = kDmiFolder);

// Sets the endpoint, and unless `is_anonymous` the Application Default Credentials with their quota
// project, or else the login of gcloud. Blocks.
Status add_google_settings(const BucketUrl& url, bool is_anonymous, Caller& caller);

}  // namespace p2p::origin
