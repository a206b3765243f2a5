// The requests of imported images, which have no registry. Each import makes two, with the same
// items: "p2p.invalid/app@sha256:DIGEST", and then "p2p.invalid/app:TAG", which is the tag itself.
//
// Neither has `is_image`, since holders announce the tags of such requests as unsigned records.
#pragma once

#include <string_view>

#include "replica/authority.h"

namespace p2p::replica {

bool is_import(const Request& request);
// Returns the digest of the image, or nothing for any other request.
std::optional<Sha256> imported_digest(const Request& request);
// Whether it is an active tag or digest of this repository, under the id of its name.
bool is_import_of(const Request& request, std::string_view repository);
// These three need a request for which is_import() holds.
bool is_import_tag(const Request& request);
std::string_view repository_of(const Request& request);
// "REPOSITORY@sha256:DIGEST" of its items.
std::string digest_name_of(const Request& request);

// Checks that `request`, which may be null, sets the tag `name`. The cause is kNotFound if there
// is no such tag, and the code kRefused if it lacks an operator's signature.
Status check_tag(const Request* request, const std::string& name, const Authority& authority);

}  // namespace p2p::replica
