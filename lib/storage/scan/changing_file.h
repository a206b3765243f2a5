// Decides how far `cp` trusts a version of a file that a program may still be writing. No I/O.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "os/file_writers.h"

namespace p2p {

// A writer that keeps a file open without changing it for this long has finished.
inline constexpr std::chrono::minutes kIdleWriterTime{10};

struct ChangingFile {
  enum class Activity {
    kNone,     // it is quiet, and the kernel reports no writer, or cannot tell
    kOpen,     // it is quiet, but open for writing
    kGrowing,  // it grew throughout the watch
  };
  Activity activity = Activity::kNone;
  std::string_view head;  // its first bytes
  std::uint64_t size_bytes = 0;
  std::optional<VisibleWriter> writer = std::nullopt;
  std::chrono::nanoseconds age{};  // of its last write
  std::string_view name = {};
};

struct VersionTrust {
  // It does not replace a copy that is longer than this.
  std::optional<std::uint64_t> max_replaced_bytes = std::nullopt;
  enum class Warning : std::uint8_t { kNone, kIfShorter, kHalfSaved } warning = Warning::kNone;
  // The files that are not deleted, since one of them may be its last whole version.
  enum class Spares : std::uint8_t { kNothing, kItsExtension, kAll } spares = Spares::kNothing;
  // A visible program writes it without appending, so it may only extend a copy.
  enum class Writing : std::uint8_t { kNone, kEmptyOrText, kBinary } writing = Writing::kNone;

  bool operator==(const VersionTrust&) const = default;
};

VersionTrust judge_changing_file(const ChangingFile& file);

bool begins_like_text(std::string_view head);
bool has_temporary_name(std::string_view path);
// The extension that a file will have once it is saved: ".pt" for "a.pt.tmp". It may be empty.
std::string saved_extension(std::string_view path);

}  // namespace p2p
