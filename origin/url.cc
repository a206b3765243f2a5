#include "origin/url.h"

#include <algorithm>
#include <array>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "origin/shown_url.h"

namespace p2p::origin {
namespace {

std::string parameter_name(const std::string& parameter) {
  return absl::AsciiStrToLower(parameter.substr(0, parameter.find('=')));
}

bool is_signature_parameter(const std::string& parameter) {
  const std::string name = parameter_name(parameter);
  return name == "x-amz-signature" || name == "x-goog-signature" || name == "signature" ||
         name == "sig";
}

bool is_presigning_parameter(const std::string& parameter) {
  constexpr std::array kPrefixes = {"x-amz-", "x-goog-", "response-"};
  constexpr std::array kNames = {
      // Version 2 of S3 and Google, the AWS SDKs, and CloudFront.
      "awsaccesskeyid", "googleaccessid", "expires", "signature", "x-id", "policy", "key-pair-id",
      // Azure's shared access signatures.
      "sig", "sv", "ss", "srt", "sp", "se", "st", "sip", "spr", "sr", "si", "sdd", "ses", "skoid",
      "sktid", "skt", "ske", "sks", "skv", "saoid", "suoid", "scid", "rscc", "rscd", "rsce", "rscl",
      "rsct"};
  const std::string name = parameter_name(parameter);
  return std::ranges::any_of(kPrefixes, [&](const char* each) { return name.starts_with(each); }) ||
         std::ranges::find(kNames, name) != kNames.end();
}

}  // namespace

std::optional<Scheme> scheme_of(std::string_view text) {
  const std::size_t end = text.find("://");
  if (end == text.npos) return std::nullopt;
  const std::string name = absl::AsciiStrToLower(std::string(text.substr(0, end)));
  if (name == "http" || name == "https") return Scheme::kWeb;
  if (name == "s3") return Scheme::kS3;
  if (name == "hf") return Scheme::kHub;
  return std::nullopt;
}

std::string without_credentials(std::string_view url) {
  const std::string rest(url.substr(std::min(url.find_first_of("?#"), url.size())));
  if (!rest.starts_with('?')) return shown_url(url) + rest;
  std::vector<std::string> parameters = absl::StrSplit(rest.substr(1), '&');
  if (std::ranges::any_of(parameters, is_signature_parameter))
    std::erase_if(parameters, is_presigning_parameter);
  return shown_url(url) + (parameters.empty() ? "" : "?") + absl::StrJoin(parameters, "&");
}

}  // namespace p2p::origin
