#include "copy/host_list.h"

#include <algorithm>
#include <map>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/plain_text.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kMaxRangeDigits = 9;

constexpr const char* kHowToSetPort = "set ssh's port by -P, or in ~/.ssh/config";

Error invalid_host(std::string_view pattern, const char* why) {
  return usage_error("invalid host '", std::string(pattern.substr(0, kMaxHostNameBytes)),
                     "': ", why);
}

Error too_many_hosts() { return limit_error("more than ", kMaxCopyHosts, " hosts"); }

std::size_t find_outside_brackets(std::string_view text, std::string_view wanted) {
  bool is_inside = false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (!is_inside && wanted.find(text[i]) != std::string_view::npos) return i;
    is_inside = text[i] == '[' || (is_inside && text[i] != ']');
  }
  return std::string_view::npos;
}

bool parse_range_end(const std::string& text, int& number) {
  return text.size() <= kMaxRangeDigits && std::ranges::all_of(text, absl::ascii_isdigit) &&
         absl::SimpleAtoi(text, &number);
}

// Returns the values in a pair of brackets. The first number of a range gives the width.
Result<std::vector<std::string>> expand_brackets(const std::string& inside,
                                                 std::string_view pattern) {
  if (std::ranges::count(inside, ':') > 1) return std::vector{inside};  // an IPv6 address
  std::vector<std::string> values;
  for (const absl::string_view range : absl::StrSplit(inside, ',')) {
    const std::vector<std::string> ends = absl::StrSplit(range, absl::MaxSplits('-', 1));
    int first = 0, last = 0;
    if (!parse_range_end(ends.front(), first) || !parse_range_end(ends.back(), last) ||
        last < first)
      return invalid_host(pattern, "brackets take ascending ranges, like [01-16,20]");
    if (values.size() + std::size_t(last - first) >= kMaxCopyHosts) return too_many_hosts();
    for (int each = first; each <= last; ++each)
      values.push_back(absl::StrFormat("%0*d", int(ends.front().size()), each));
  }
  return values;
}

// ssh pastes the name into the shell commands of its configuration.
Status check_host_name(const std::string& name) {
  const std::size_t host = name.rfind('@') + 1;
  const auto is_plain = [](char c) {
    return absl::ascii_isalnum(c) || std::string_view("._-@:%+").find(c) != std::string_view::npos;
  };
  if (host == name.size() || host == 1) return invalid_host(name, "its name or user is empty");
  if (name.front() == '-' || name[host] == '-' || !std::ranges::all_of(name, is_plain))
    return invalid_host(name, "a name has letters, digits and . _ - @, and starts with no dash");
  if (std::ranges::count(name, ':') == 1) return invalid_host(name, kHowToSetPort);
  return {};
}

}  // namespace

std::optional<RemotePath> split_remote_path(std::string_view text) {
  const std::size_t colon = find_outside_brackets(text, ":/");
  if (colon == std::string_view::npos || text[colon] == '/') return std::nullopt;
  return RemotePath{std::string(text.substr(0, colon)), std::string(text.substr(colon + 1))};
}

std::string host_ranges(const std::vector<std::string>& names) {
  constexpr const char* kDigits = "0123456789";
  // By the text before and after the last number: the first and last number of each range.
  std::map<std::pair<std::string, std::string>, std::vector<std::pair<std::string, std::string>>>
      groups;
  std::vector<std::string> parts;
  // Within a group, this is the order of the numbers.
  std::vector<std::string> sorted = names;
  std::ranges::sort(sorted, {}, [](const std::string& name) {
    return std::pair(name.size(), std::string_view(name));
  });
  for (const std::string& name : sorted) {
    const std::size_t end = name.find_last_of(kDigits) + 1,
                      begin = end == 0 ? 0 : name.find_last_not_of(kDigits, end - 1) + 1;
    const std::string number = name.substr(begin, end - begin);
    if (const std::size_t host = name.rfind('@') + 1; name.find(':') != name.npos) {
      parts.push_back(absl::StrCat(name.substr(0, host), "[", name.substr(host), "]"));
    } else if (number.empty() || number.size() > kMaxRangeDigits) {
      parts.push_back(name);
    } else {
      auto& ranges = groups[{name.substr(0, begin), name.substr(end)}];
      if (!ranges.empty() && number == absl::StrFormat("%0*d", int(ranges.back().first.size()),
                                                       std::stoi(ranges.back().second) + 1))
        ranges.back().second = number;
      else
        ranges.emplace_back(number, number);
    }
  }
  for (const auto& [around, ranges] : groups) {
    const std::string numbers =
        absl::StrJoin(ranges, ",", [](std::string* text, const auto& range) {
          absl::StrAppend(text, range.first, range.first == range.second ? "" : "-" + range.second);
        });
    const bool is_one = numbers == ranges.front().first;
    parts.push_back(
        absl::StrCat(around.first, is_one ? "" : "[", numbers, is_one ? "" : "]", around.second));
  }
  return absl::StrJoin(parts, ",");
}

Status check_no_port(const RemotePath& remote) {
  const std::size_t end = remote.path.find_first_not_of("0123456789");
  if (end == 0 || end == std::string::npos || remote.path[end] != ':') return {};
  return invalid_host(remote.hosts + ":" + remote.path.substr(0, end), kHowToSetPort);
}

Status HostList::add(std::string_view list) {
  while (!list.empty()) {
    const std::string_view pattern = list.substr(0, find_outside_brackets(list, ", \t\r\n"));
    list.remove_prefix(std::min(list.size(), pattern.size() + 1));
    if (!pattern.empty()) P2P_TRY(add_pattern(pattern));
  }
  return {};
}

Status HostList::add_file(std::string_view text) {
  if (text.size() > kMaxHostFileBytes) return too_many_hosts();
  const auto plain = plain_text(text);
  if (!plain) return usage_error(plain.error().message);
  std::size_t number = 0;
  for (const absl::string_view line : absl::StrSplit(*plain, '\n')) {
    ++number;
    for (const absl::string_view word :
         absl::StrSplit(line.substr(0, line.find('#')), absl::ByAnyChar(" \t\r")))
      if (word.find('=') == absl::string_view::npos)
        if (const Status added = add({word.data(), word.size()}); !added)
          return added.error().prefixed(absl::StrCat("line ", number, ": "));
  }
  return {};
}

Status HostList::add_pattern(std::string_view pattern) {
  std::vector<std::string> names = {""};
  for (std::string_view rest = pattern; !rest.empty();) {
    const bool is_range = rest.front() == '[';
    const std::size_t end = rest.find(is_range ? ']' : '[');
    if (is_range && end == std::string_view::npos) return invalid_host(pattern, "']' is missing");
    std::vector<std::string> parts = {std::string(rest.substr(0, end))};
    if (is_range) P2P_SET(parts, expand_brackets(parts.front().substr(1), pattern));
    rest.remove_prefix(std::min(rest.size(), is_range ? end + 1 : end));
    if (names.size() * parts.size() > kMaxCopyHosts) return too_many_hosts();
    std::vector<std::string> longer;
    for (const std::string& name : names)
      for (const std::string& part : parts)
        if (longer.emplace_back(name + part).size() > kMaxHostNameBytes)
          return invalid_host(pattern, "it is too long");
    names = std::move(longer);
  }
  for (const std::string& name : names) {
    P2P_TRY(check_host_name(name));
    if (known_.insert(name).second) names_.push_back(name);
    if (names_.size() > kMaxCopyHosts) return too_many_hosts();
  }
  return {};
}

}  // namespace p2p::copy
