#include "tools/p2p/flag_warnings.h"

#include <filesystem>
#include <initializer_list>
#include <system_error>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "crypto/sha256.h"
#include "net/log.h"
#include "origin/url.h"
#include "release/name_link.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/parser/command_line.h"

namespace p2p::cli {
namespace {

std::string no_effect_text(const std::string& flag, const std::string& reason) {
  return absl::StrCat(flag, " has no effect ", reason);
}

bool is_seeding_flag(const std::string& flag) {
  return flag.ends_with("-limit") ||
         is_one_of(flag, {"--chunk-size", "--rehash", "--listen", "--advertise", "--gossip",
                          "--zone", "--threads"});
}

// Why the flag has no effect; empty if it has one.
std::string why_ineffective(const std::string& command, const std::string& flag,
                            const GivenFlags& given) {
  const auto has = [&](const char* other) { return !given(other).empty(); };
  if (flag == "--verbose" && has("--quiet")) return "with --quiet";
  if (is_one_of(flag, {"--verbose", "--quiet", "--config", "--log-format", "--json"})) return "";
  if (flag == "--agent" && has("--no-agent")) return "with --no-agent";
  if (command == "publish") {
    if (is_one_of(flag, {"--canary", "--bake-time", "--max-unavailable", "--note"}) &&
        has("--confirm"))
      return "with --confirm, which adds no release";
    if (flag == "--bake-time" && !has("--canary"))
      return "without --canary: all hosts get the release at once";
    const bool seeds = has("PATH") && !has("--rollback") && !has("--promote");
    if (!seeds && is_seeding_flag(flag)) return "without a PATH to seed";
  } else if (command == "fetch") {
    if (flag == "--linger" && has("--detach")) return "with --detach";
    if (is_one_of(flag, {"--overwrite", "--copy"}) &&
        (has("--detach") || has("--store-only") || given("--output") == "-"))
      return "when nothing is written to a path";
  } else if (command == "deploy") {
    // release.sh passes --keep to a rollback too.
    const std::string action = given("ACTION");
    if (action != "release" &&
        !(action == "rollback" && is_one_of(flag, {"--then", "--keep", "--before", "--shared"})))
      return "on " + action;
  } else if (command == "agent") {
    if (is_one_of(flag, {"--hub", "--no-remembered-tags"}) && !has("--images"))
      return "without --images";
    if (flag == "--http-host" && !has("--http") && !has("--metrics"))
      return "without --http or --metrics";
  } else if (command == "setup") {
    if (flag == "--agent") return "on `images setup`";
  }
  return "";
}

// Network tools write megabits as "Mb/s", but p2p reads that as megabytes.
std::string rate_warning(const std::string& flag, const std::string& text) {
  const std::string amount(absl::StripAsciiWhitespace(text.substr(0, text.find('/'))));
  const auto rate = parse_rate(text);
  if (!amount.ends_with('b') || !rate || *rate == 0) return "";
  return absl::StrCat(flag, ": ", text, " is read as bytes per second; write ", amount,
                      "it/s for bits, or ", amount.substr(0, amount.size() - 1), "B/s for bytes");
}

// systemd writes months as "M", but p2p reads that as minutes. "1H30M" is not ambiguous.
std::string time_warning(const std::string& flag, const std::string& given) {
  const std::string text(absl::StripAsciiWhitespace(given));
  const std::size_t unit = text.find_first_not_of("0123456789._ ");
  if (unit == text.npos || text.substr(unit) != "M") return "";
  return absl::StrCat(flag, ": ", text, " is read as minutes; write ", text.substr(0, unit),
                      "min for minutes, or months in days, like 180d");
}

// A source on stdin has not been read yet, so only the value can be judged.
std::string unrelated_to_source(const std::string& flag, const std::string& value,
                                const std::string& source) {
  if (flag == "--sha256") {
    if (source == "-" || names_link_file(source))
      return parse_sha256(value) ? "" : "it is not a SHA-256";
    return origin::is_url(source) ? "" : "the source is not a URL";
  }
  unsigned number = 0;
  if (source == "-" || names_link_file(source))
    return value == "newest" || (absl::SimpleAtoi(value, &number) && number > 0)
               ? ""
               : "it is not a release number";
  return !origin::is_url(source) && is_meant_as_name_link(source)
             ? ""
             : "the source is not the link of a name";
}

}  // namespace

std::string unrelated_variable(const std::string& command, const std::string& flag,
                               const std::string& value, const GivenFlags& given) {
  if (command == "fetch" && is_one_of(flag, {"--release", "--sha256"}))
    return unrelated_to_source(flag, value, given("LINK"));
  if (is_one_of(flag, {"--metrics", "--images"}) && !parse_place(flag, value))
    return "it is not an ADDR:PORT to listen on";
  if (command == "agent" && flag == "--registry" && given("--images").empty())
    return "--images is not set";
  if (command == "seed" && flag == "--name" && value.find('/') != std::string::npos)
    return "it is not a file name";
  if (command != "keygen") return "";
  if (flag == "--publisher" && !parse_switch(value)) return "it is neither true nor false";
  std::error_code ignored;
  if (flag == "--root" && given("--publisher").empty() &&
      (!std::filesystem::exists(value, ignored) || std::filesystem::is_directory(value, ignored)))
    return "it is not a file";
  return "";
}

std::string flag_warning(const std::string& command, const FlagSpec& spec,
                         const GivenFlags& given) {
  const std::string& flag = spec.name;
  // The file and the environment hold defaults for many command lines, but a host has one agent.
  const std::string origin = origin_of(flag);
  if (origin == flag || (command == "agent" && origin.starts_with("line ")))
    if (const std::string reason = why_ineffective(command, flag, given); !reason.empty())
      return no_effect_text(flag, reason);
  if (spec.placeholder == "TIME") return time_warning(flag, given(flag));
  return flag.ends_with("-limit") ? rate_warning(flag, given(flag)) : "";
}

void warn_of_no_effect(const std::string& flag, const std::string& reason) {
  if (origin_of(flag) == flag) net::log_warn(no_effect_text(flag, reason));
}

}  // namespace p2p::cli
