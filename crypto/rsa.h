// RSA signatures, by which a Google service account gets its tokens.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace p2p {

// RSASSA-PKCS1-v1_5 with SHA-256. Nothing unless `pem` is an unencrypted RSA private key.
std::optional<std::string> sign_rs256(std::string_view pem, std::string_view message);

}  // namespace p2p
