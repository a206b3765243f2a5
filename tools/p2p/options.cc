#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/exit_code.h"
#include "base/plain_text.h"
#include "base/units.h"
#include "base/zone.h"
#include "content/bare_id.h"
#include "content/exclude_list.h"
#include "content/part.h"
#include "content/pasted_link.h"
#include "net/log.h"
#include "node/node.h"
#include "origin/url.h"
#include "os/private_file.h"
#include "os/resources.h"
#include "release/name_link.h"
#include "storage/scan/scan.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

// The port in the manual, the packages and the Helm chart.
constexpr std::uint16_t kDefaultTrackerPort = 7000;

// One short line; what follows it would be a mistake.
constexpr std::size_t kMaxShortFileBytes = 1024;

std::string trimmed(const std::string& text) {
  return std::string(absl::StripAsciiWhitespace(text));
}

bool is_bare_port(const std::string& text) {
  return !text.empty() && text.find_first_not_of("0123456789") == text.npos;
}

// Where a link may have been broken into lines, and how long more of it is waited for.
constexpr int kNextLineMs = 200;

bool stdin_has_more() {
  pollfd waiting{STDIN_FILENO, POLLIN, 0};
  return poll(&waiting, 1, kNextLineMs) > 0;
}

// Who prints a link may go on running, so the end of stdin is not waited for.
// Presigned URLs with a session token have about 2 KiB.
constexpr std::size_t kMaxStdinSourceBytes = 4 * kMaxLinkBytes;

Result<std::string> read_link_from_stdin() {
  std::string text;
  std::string closed;  // by a cluster key; what follows may be its secret
  for (;;) {
    P2P_ASSIGN(const bool more, append_stdin_line(text, kMaxStdinSourceBytes));
    if (origin::is_url(trimmed(text))) return trimmed(text);
    const auto link = parse_pasted_link(text);
    if ((link && link->secret) || NameLink::parse(text)) return text;
    if (link) closed = text;
    const bool blank = trimmed(text).empty();
    if (more && (blank || stdin_has_more())) continue;
    return closed.empty() ? text : closed;
  }
}

Result<HostPort> parse_one_advertised(const std::string& given) {
  const std::string text = trimmed(given);
  if (auto address = IpAddress::parse(text)) return HostPort{address->to_string(), 0};
  // A bare name gets a port to be parsed with, and loses it again.
  const bool has_port = text.rfind(':') != std::string::npos;
  auto parsed = HostPort::parse(has_port ? text : text + ":0");
  if (!parsed) return usage_error("--advertise: " + parsed.error().message);
  return parsed;
}

// `given` is the text as the user wrote it.
Result<HostPort> parse_remote(const char* flag, std::string_view text, const std::string& given) {
  auto remote = HostPort::parse(text);
  if (!remote) return usage_error(flag, ": ", remote.error().message);
  if (remote->port == 0) return usage_error(flag, ": ", given, " needs a port from 1 to 65535");
  return remote;
}

}  // namespace

void add_part_options(CommandSpec& command, PartPatterns& part, std::string_view only_help,
                      std::string_view except_help, Variables variables) {
  const auto add = [&](const char* name, std::vector<std::string>& patterns,
                       std::string_view help) {
    FlagSpec* const flag = variables == Variables::kOwn
                               ? add_own_option(command, name, &patterns, help)
                               : add_flag_option(command, name, patterns, help);
    return flag->type_name("PATTERN")->group(FlagGroup::kSelection)->frequent();
  };
  add("--only", part.only, only_help);
  add("--except", part.except, except_help)->adds_to_file()->transform([](std::string& text) {
    text = parse_exclude(text).value_or(text);  // check_patterns() reports an invalid one
    return "";
  });
}

FlagSpec* add_stall_timeout_option(CommandSpec& command, double& seconds, std::string_view help,
                                   double least) {
  return add_flag_option(command, "--stall-timeout", seconds, help)
      ->formerly("--patience")
      ->time(seconds_from(least))
      ->show_default();
}

FlagSpec::Validator seconds_from(double least) {
  return [least](std::string& text) {
    const auto seconds = parse_seconds(text);
    if (!seconds) return seconds.error().message;
    if (*seconds < least) return absl::StrCat("'", text, "' is less than ", least, " seconds");
    text = absl::StrFormat("%.9f", *seconds);
    return std::string();
  };
}

int fail(const Error& error) {
  const std::string message = with_origin(error.message);
  print_json_error(exit_code_of(error.code), message, error.cause);
  if (net::log_format() == net::LogFormat::kJson)
    net::log_error(message);
  else
    tell("p2p: " + message);
  return exit_code_of(error.code);
}

void print_listening(const Endpoint& address, bool json) {
  if (json) return print_json_event({{"event", "listening"}, {"address", address.to_string()}});
  print_or_warn(address.to_string() + "\n");
}

Result<Endpoint> parse_place(const std::string& flag, const std::string& given) {
  std::string text = trimmed(given);
  if (is_bare_port(text)) text = ":" + text;
  const std::size_t colon = text.rfind(':');
  const std::string host = text.substr(0, colon);
  if (colon != text.npos && (host.empty() || host == "*")) {
    const auto port = HostPort::parse("0.0.0.0" + text.substr(colon));
    if (port) return Endpoint{node::default_listen_endpoint().address, port->port};
  }
  const bool is_local = absl::EqualsIgnoreCase(host, "localhost");
  auto place = Endpoint::parse(is_local ? "127.0.0.1" + text.substr(host.size()) : text);
  if (place) return place;
  const auto name = HostPort::parse(text);
  return usage_error(
      flag, ": ",
      name ? "'" + name->host + "' is a host name, but an IP address of this host is required"
           : place.error().message,
      "; write it like 0.0.0.0:7000, [::]:7000 or 127.0.0.1:0 (0: any free port)");
}

Result<Endpoint> parse_local_place(const std::string& flag, const std::string& text) {
  const std::string port = trimmed(text);
  return parse_place(flag, is_bare_port(port) ? "127.0.0.1:" + port : text);
}

Result<Endpoint> parse_listen(const std::string& text) {
  return text.empty() ? node::default_listen_endpoint() : parse_place("--listen", text);
}

Result<HttpAddresses> parse_http_addresses(const std::string& http, const std::string& metrics) {
  HttpAddresses where;
  if (!http.empty()) P2P_SET(where.all, parse_local_place("--http", http));
  if (!metrics.empty()) P2P_SET(where.metrics, parse_place("--metrics", metrics));
  if (where.all && where.metrics && where.all->port != 0 &&
      where.all->port == where.metrics->port &&
      (where.all->address == where.metrics->address || where.all->address.is_any() ||
       where.metrics->address.is_any()))
    return usage_error("--metrics: ", metrics, " and --http ", http,
                       " overlap; give one of them another port");
  return where;
}

Result<std::string> parse_zone(const std::string& text) {
  if (!is_zone(text))
    return usage_error("--zone: at most ", kMaxZoneBytes,
                       " printable ASCII characters without spaces, like rack-17");
  return text;
}

std::vector<std::string> with_tracker_ports(const std::vector<std::string>& texts) {
  std::vector<std::string> all;
  for (const std::string& given : texts) {
    std::string& text = all.emplace_back(trimmed(given));
    // A number alone is a port without its host.
    if (HostPort::parse(text) || text.find_first_not_of("0123456789") == text.npos) continue;
    if (const auto whole = HostPort::parse(absl::StrCat(text, ":", kDefaultTrackerPort)))
      text = whole->to_string();
  }
  return all;
}

Result<std::vector<HostPort>> parse_trackers(const std::vector<std::string>& texts) {
  std::vector<HostPort> trackers;
  for (const std::string& text : with_tracker_ports(texts))
    P2P_SET(trackers.emplace_back(), parse_remote("--tracker", text, text));
  if (trackers.size() > kMaxLinkAddresses)
    return usage_error("--tracker: ", trackers.size(), " trackers, above the limit of ",
                       kMaxLinkAddresses);
  return trackers;
}

Result<std::vector<HostPort>> parse_join(const std::vector<std::string>& texts,
                                         const std::vector<HostPort>& of_link) {
  std::vector<HostPort> join;
  for (const std::string& text : texts) {
    const std::size_t blanks = std::min(text.find_first_not_of(" \t"), text.size());
    const std::string bare = text.substr(blanks, text.find_last_not_of(" \t\r\n") + 1 - blanks);
    P2P_ASSIGN(join.emplace_back(), parse_remote("--join", bare, text));
  }
  join.insert(join.end(), of_link.begin(), of_link.end());
  if (join.size() > 2 * kMaxLinkAddresses)
    return usage_error("--join: ", join.size(), " members, above the limit of ",
                       2 * kMaxLinkAddresses);
  return join;
}

Result<std::vector<HostPort>> parse_advertised(const std::vector<std::string>& texts) {
  std::vector<HostPort> advertised;
  for (const std::string& text : texts)
    P2P_SET(advertised.emplace_back(), parse_one_advertised(text));
  return advertised;
}

bool names_link_file(const std::string& argument) {
  return argument.starts_with("@/") || argument.starts_with("@./");
}

Result<std::string> read_link_text(const std::string& argument) {
  if (names_link_file(argument)) {
    P2P_ASSIGN(const std::string text, read_whole_file(argument.substr(1), kMaxStdinSourceBytes));
    return trimmed(text);
  }
  return argument == "-" ? read_link_from_stdin() : argument;
}

Result<Link> read_link(const std::string& argument) {
  P2P_ASSIGN(const std::string text, read_link_text(argument));
  if (is_meant_as_name_link(text))
    return Error{ErrorCode::kMalformed,
                 "this is the link of a name, but the link of a content is required; `fetch`, "
                 "`follow`, `releases`, `mount`, `lookup`, `inspect` and `verify` accept names"};
  if (looks_like_id(text))
    return malformed_error("invalid p2p link: this is only an id. ", kHowToGetLink);
  return parse_pasted_link(text);
}

Result<std::string> read_short_file(const std::string& flag, const std::string& path) {
  P2P_ASSIGN(const std::string text, read_flag_file(flag.c_str(), path, kMaxShortFileBytes));
  if (text.size() > kMaxShortFileBytes)
    return usage_error(flag, ": ", path, " is longer than ", kMaxShortFileBytes, " bytes");
  auto plain = plain_text(text);
  if (!plain) return usage_error(flag, ": ", path, ": ", plain.error().message);
  return trimmed(*plain);
}

Result<ScanOptions> scan_options(ProgressLine& line, const std::string& chunk_size) {
  ScanOptions options;
  options.on_refused = tell;
  if (line.enabled())
    options.job.progress = [&line](std::uint64_t done, std::uint64_t total) {
      line.draw(absl::StrCat("hashing: ", format_bytes(done), " of ", format_bytes(total)));
    };
  if (chunk_size.empty()) return options;
  const auto bytes = parse_size(chunk_size);
  if (!bytes || !is_valid_chunk_size(*bytes))
    return usage_error("--chunk-size: must be a power of two from 64KiB to 4MiB, not " +
                       chunk_size);
  options.chunk_bytes = static_cast<std::uint32_t>(*bytes);
  return options;
}

unsigned default_threads() { return pool_sizes().workers; }

}  // namespace p2p::cli
