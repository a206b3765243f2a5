// Finds credentials in the order of the AWS CLI: variables, the profile, the container's role, the
// instance's role.
#pragma once

#include <memory>
#include <string>

#include "origin/aws_config.h"
#include "origin/caller.h"

namespace p2p::origin {

// Null if there are none. A source that is configured but fails is an error, so that a request is
// never sent under another identity. Blocks until the first credentials are there.
Result<std::shared_ptr<CredentialSource>> find_aws_credentials(
    const AwsConfig& config, const std::shared_ptr<const std::string>& certificates);

}  // namespace p2p::origin
