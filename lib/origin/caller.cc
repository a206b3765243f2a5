#include "origin/caller.h"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/percent_decoding.h"
#include "crypto/digest.h"
#include "origin/aws_providers.h"
#include "origin/azure_credentials.h"
#include "origin/environment.h"
#include "origin/google_credentials.h"
#include "origin/headers.h"
#include "origin/hub_listing.h"
#include "origin/s3_listing.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

class NetrcWords {
 public:
  explicit NetrcWords(std::string_view text) : rest_(text) {}

  // In lower case. A '#' begins a comment only here, so a password may begin with one.
  std::optional<std::string> keyword() {
    for (skip_blanks(); rest_.starts_with('#'); skip_blanks()) take_line();
    auto word = value();
    if (word) absl::AsciiStrToLower(&*word);
    return word;
  }

  std::optional<std::string> value() {
    skip_blanks();
    if (rest_.empty()) return std::nullopt;
    if (rest_.front() == '"') return quoted();
    return std::string(take(rest_.find_first_of(kBlanks)));
  }

  // A macro ends at an empty line.
  void skip_macro() {
    take_line();
    while (take_line().find_first_not_of(kBlanks) != std::string_view::npos) continue;
  }

 private:
  static constexpr std::string_view kBlanks = " \t\r\n";

  std::string_view take(std::size_t count) {
    const std::string_view taken = rest_.substr(0, count);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  std::string_view take_line() { return take(std::min(rest_.find('\n'), rest_.size()) + 1); }
  void skip_blanks() { take(rest_.find_first_not_of(kBlanks)); }

  std::optional<std::string> quoted() {
    std::string word;
    for (take(1); !rest_.empty() && rest_.front() != '\n';) {
      char each = take(1).front();
      if (each == '"') return word;
      if (each == '\\' && !rest_.empty()) {
        each = take(1).front();
        if (const std::size_t at = std::string_view("nrt").find(each); at != std::string_view::npos)
          each = "\n\r\t"[at];
      }
      word += each;
    }
    rest_ = {};
    return std::nullopt;
  }

  std::string_view rest_;
};

// As in curl, "Name:" sends nothing and "Name;" sends an empty value. Errors quote nothing of the
// line: without its name, it is a bare secret.
Status add_header_line(absl::string_view line, const std::string& place, Headers& headers) {
  line = absl::StripAsciiWhitespace(line);

  const std::string name(line.begin(), std::ranges::find_if_not(line, is_token_char));
  const absl::string_view rest = line.substr(name.size());
  if (name.empty() || (rest != ";" && !absl::StartsWith(rest, ":")))
    return usage_error(place + " is not a valid header; write 'Name: value'");
  const std::string value(absl::StripAsciiWhitespace(rest.substr(1)));
  if (std::ranges::any_of(
          value, [](unsigned char each) { return each != '\t' && absl::ascii_iscntrl(each); }))
    return usage_error(place + " has a line break or a control character in its value");
  for (const char* own : {"Range", "If-Range", "Content-Length", "Transfer-Encoding"})
    if (absl::EqualsIgnoreCase(name, own))
      return usage_error(place, " sets ", own, ", which p2p controls itself; remove it");
  if (!value.empty() || rest == ";") headers.emplace_back(name, value);
  return {};
}

Status add_header_file(const std::string& path, Headers& headers) {
  if (path.empty()) return usage_error("--header @FILE needs a file name after the '@'");
  P2P_ASSIGN(const std::string text,
             read_settings(path == "-" ? "/dev/stdin" : path, kMaxCallerHeaderBytes));
  int number = 0;
  for (absl::string_view line : absl::StrSplit(text, '\n')) {
    ++number;
    line = absl::StripAsciiWhitespace(line);
    if (!line.empty() && line.front() != '#')
      P2P_TRY(add_header_line(line, absl::StrCat("line ", number, " of ", path), headers));
  }
  return {};
}

Result<Headers> headers_of_options(const std::vector<std::string>& values) {
  Headers headers;
  int number = 0;
  for (const std::string& value : values) {
    const std::string place =
        values.size() == 1 ? "--header" : absl::StrCat("--header number ", ++number);
    P2P_TRY(value.starts_with('@') ? add_header_file(value.substr(1), headers)
                                   : add_header_line(value, place, headers));
  }
  std::size_t bytes = 0;
  for (const auto& [name, value] : headers) bytes += name.size() + value.size();
  if (bytes > kMaxCallerHeaderBytes)
    return usage_error("the --header values have more than ", kMaxCallerHeaderBytes, " bytes");
  return headers;
}

// Without TLS the file matters only after a redirect, so a stale setting is then no error.
Status load_certificates(const std::string& path, const char* setting, const std::string& url,
                         Caller& caller) {
  if (path.empty()) return {};
  auto pem = read_settings(path, kMaxCertificateBytes);
  if (pem && absl::StrContains(*pem, "CERTIFICATE-----")) {
    caller.certificates = std::make_shared<const std::string>(*std::move(pem));
    return {};
  }
  if (absl::StartsWithIgnoreCase(url, "http://")) return {};
  return usage_error(Cause::kCertificate,
                     pem ? "there are no certificates in " + path : pem.error().message, "; ",
                     setting, " must name a PEM file");
}

// As for curl --netrc-optional, an unreadable file is no error: the server may need no login.
void add_netrc_login(const std::string& url, Caller& caller) {
  const auto parts = split_url(url);
  if (!parts || absl::StrContains(parts->login, ':') || is_presigned(url)) return;
  const auto text = read_optional_settings(expand_home(first_variable({"NETRC"}, "~/.netrc")));
  if (!text) {
    caller.netrc_problem = text.error().message;
    return;
  }
  const auto authorization = [&](const std::string& host) {
    const auto login =
        find_netrc_login(*text, host, percent_decoded(parts->login).value_or(parts->login));
    return login ? "Basic " + absl::Base64Escape(login->user + ":" + login->password) : "";
  };
  caller.login = authorization(parts->host);
  if (!caller.login.empty() || authorization("").empty()) return;
  if (const Status allowed = check_default_login(url); !allowed)
    caller.netrc_problem = allowed.error().message;
  else
    caller.default_login = authorization("");
}

// A login by browser expires. The hub's client renews it in its last day.
bool is_hub_login_due(const std::string& token, const std::filesystem::path& token_file) {
  const auto text = read_optional_settings(token_file.parent_path() / "stored_tokens");
  const auto logins = parse_aws_file(text ? *text : "");
  return logins && std::ranges::any_of(*logins, [&](const auto& login) {
           std::int64_t expiry = 0;
           return aws_value(login.second, "hf_token") == token &&
                  absl::SimpleAtoi(aws_value(login.second, "expires_at"), &expiry) &&
                  expiry < std::time(nullptr) + std::int64_t{24} * 3600;
         });
}

// A refresh token works only once, so the program that owns its file does the renewal.
std::string renewed_hub_token(const std::string& old) {
  const auto output = run_program({"hf", "auth", "token"}, "", kMaxCallerHeaderBytes, {});
  const std::string token =
      output && output->exit_code == 0 ? output->text.substr(0, output->text.find('\n')) : "";
  return token.empty() ? old : token;
}

bool is_implicit_token_disabled() {
  const std::string value =
      absl::AsciiStrToLower(first_variable({"HF_HUB_DISABLE_IMPLICIT_TOKEN"}));
  return value == "1" || value == "on" || value == "yes" || value == "true";
}

Status add_hub_settings(bool is_anonymous, Caller& caller) {
  if (const std::string url = first_variable({"HF_ENDPOINT"}); !url.empty())
    P2P_SET(caller.endpoint, normalize_endpoint(url, "HF_ENDPOINT"));
  P2P_TRY(load_default_certificates(caller.endpoint, caller));
  if (is_implicit_token_disabled() || is_anonymous) return {};

  std::string token = first_variable({"HF_TOKEN", "HUGGING_FACE_HUB_TOKEN"}), place = "HF_TOKEN";
  if (trim_spaces(token).empty()) {
    const std::string home = first_variable(
        {"HF_HOME"}, first_variable({"XDG_CACHE_HOME"}, "~/.cache") + "/huggingface");
    place = expand_home(first_variable({"HF_TOKEN_PATH"}, home + "/token"));
    P2P_ASSIGN(token, read_optional_settings(place));
  }
  token = std::string(trim_spaces(token));
  if (token.empty() ? !first_variable({"HF_OIDC_RESOURCE"}).empty()
                    : place != "HF_TOKEN" && is_hub_login_due(token, place))
    token = renewed_hub_token(token);
  if (token.empty()) return {};
  caller.credential_names.push_back("the token from " + place);
  return add_header_line("Authorization: Bearer " + token, place, caller.headers);
}

Status add_s3_settings(const BucketUrl& url, bool is_anonymous, Caller& caller) {
  P2P_ASSIGN(const AwsConfig config, AwsConfig::load());
  P2P_ASSIGN(caller.endpoint, config.endpoint("s3"));
  caller.region = config.region();
  if (caller.region.empty() && caller.endpoint.empty()) caller.region = region_of_instance(config);
  caller.addressing_style = config.setting({}, "s3.addressing_style");
  P2P_TRY(check_s3_settings(caller));
  const bool is_fips = config.is_enabled("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint");
  const bool is_dual_stack =
      config.is_enabled("AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint");
  if (caller.endpoint.empty() && (is_fips || is_dual_stack)) {
    caller.endpoint = absl::StrCat(
        "https://s3", is_fips ? "-fips" : "", is_dual_stack ? ".dualstack." : ".",
        caller.region.empty() ? "us-east-1" : caller.region, ".", aws_domain(caller.region));
    if (caller.addressing_style != "path") caller.addressing_style = "virtual";
  }
  const std::string bundle = expand_home(config.setting({"AWS_CA_BUNDLE"}, "ca_bundle"));
  P2P_TRY(bundle.empty()
              ? load_default_certificates(caller.endpoint, caller)
              : load_certificates(bundle, "AWS_CA_BUNDLE or ca_bundle", caller.endpoint, caller));
  if (is_anonymous) return {};
  P2P_ASSIGN(caller.credentials, find_aws_credentials(config, url, caller));
  return {};
}

}  // namespace

std::optional<NetrcLogin> find_netrc_login(std::string_view text, const std::string& host,
                                           const std::string& user) {
  NetrcWords words(text);
  NetrcLogin entry;
  bool is_for_host = false;
  const auto matches = [&] {
    const bool is_for_user = user.empty() || entry.user.empty() || entry.user == user;
    return is_for_host && is_for_user && entry != NetrcLogin{};
  };
  while (const auto keyword = words.keyword()) {
    if (keyword == "machine" || keyword == "default") {
      if (matches()) break;
      entry = {};
      is_for_host = keyword == "default"
                        ? host.empty()
                        : absl::EqualsIgnoreCase(words.value().value_or(""), host) && !host.empty();
    } else if (keyword == "macdef") {
      words.skip_macro();
    } else if (keyword == "login" || keyword == "password" || keyword == "account") {
      const auto value = words.value();
      if (!value) return std::nullopt;
      if (keyword == "login") entry.user = *value;
      if (keyword == "password") entry.password = *value;
    }
  }
  if (!matches()) return std::nullopt;
  if (entry.user.empty()) entry.user = user;
  return entry;
}

std::string sent_credentials(const Caller& caller, const Answer& answer) {
  if (caller.credential_names.empty() || !answer.redirected_to.empty()) return "";
  return "; the request had " + absl::StrJoin(caller.credential_names, " and ");
}

Status check_default_login(std::string_view url) {
  const UrlParts parts = split_url(url).value_or(UrlParts());
  if (parts.scheme == "https" || parts.is_loopback()) return {};
  return refused_error(
      "the default entry is not used for plain HTTP to another host; use https://, or add "
      "a machine entry to send a login unencrypted");
}

Status load_default_certificates(const std::string& url, Caller& caller) {
  return load_certificates(first_variable({"SSL_CERT_FILE"}), "SSL_CERT_FILE", url, caller);
}

Digest identity_of(const Caller& caller, const Credentials& keys) {
  Hasher hasher = Hasher::derive("p2p 1 caller");
  const auto add = [&](const std::string& field) {
    hasher.update(bytes_of(absl::StrCat(field.size(), ":", field)));
  };
  for (const auto& [name, value] : caller.headers) add(absl::StrCat(name, ":", value));
  for (const std::string& field : {keys.key_id, keys.secret, keys.session_token, keys.sas})
    add(field);
  return hasher.finish();
}

Result<Caller> caller_for(const std::string& url, const CallerOptions& options) {
  Caller caller;
  P2P_ASSIGN(caller.headers, headers_of_options(options.headers));
  for (const auto& [name, value] : caller.headers)
    if (!goes_anywhere(name)) caller.credential_names.push_back(name + " from --header");
  const bool is_anonymous =
      options.is_anonymous || has_header_named(caller.headers, "Authorization");
  // The URL is checked first, so that a typing error does not run a credential process.
  if (scheme_of(url) == Scheme::kBucket) {
    P2P_ASSIGN(const BucketUrl parsed, parse_bucket_url(url));
    P2P_TRY(parsed.store == Store::kS3       ? add_s3_settings(parsed, is_anonymous, caller)
            : parsed.store == Store::kGoogle ? add_google_settings(parsed, is_anonymous, caller)
                                             : add_azure_settings(parsed, is_anonymous, caller));
    if (caller.credentials) caller.credential_names.push_back(caller.credentials->name());
  } else if (scheme_of(url) == Scheme::kHub) {
    P2P_TRY(parse_hub_url(url));
    P2P_TRY(add_hub_settings(is_anonymous, caller));
  } else {
    if (!is_anonymous) add_netrc_login(url, caller);
    P2P_TRY(load_default_certificates(url, caller));
  }
  return caller;
}

}  // namespace p2p::origin
