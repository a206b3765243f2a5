#include "engine/fetch_progress.h"

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "net/terminal_text.h"

namespace p2p::engine {
namespace {

// With less space than this a reason says nothing.
constexpr std::size_t kLeastReason = 16;

}  // namespace

std::string sources_text(const FetchProgress& progress) {
  if (progress.bytes_origin > 0 && progress.bytes_fetched == 0) return "the origin";
  std::string text = absl::StrCat(progress.peers_met, progress.peers_met == 1 ? " peer" : " peers");
  if (progress.bytes_origin > 0)
    absl::StrAppend(&text, " and the origin (", format_bytes(progress.bytes_origin), ")");
  return text;
}

std::string FetchWait::text(std::size_t columns) const {
  const std::string end =
      gives_up_in
          ? "; timeout in " + format_duration(std::chrono::ceil<std::chrono::seconds>(*gives_up_in))
          : "";
  const std::size_t taken = net::text_width(what) + 2 + net::text_width(end);
  if (why.empty() || columns < taken + std::min(kLeastReason, net::text_width(why)))
    return what + end;
  return absl::StrCat(what, ": ", net::shortened(why, columns - taken), end);
}

}  // namespace p2p::engine
