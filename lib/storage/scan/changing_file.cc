#include "storage/scan/changing_file.h"

#include <algorithm>
#include <filesystem>

#include "storage/scan/write_watch.h"

namespace p2p {
namespace {

bool may_be_log(const ChangingFile& file) {
  if (!file.writer || file.writer->appends || file.writer->is_stderr) return true;
  return file.name.ends_with(".log") || file.name.ends_with(".out") || file.name.ends_with(".err");
}

}  // namespace

VersionTrust judge_changing_file(const ChangingFile& file) {
  using enum ChangingFile::Activity;
  using Warning = VersionTrust::Warning;
  using Spares = VersionTrust::Spares;
  const VisibleWriter writer = file.writer.value_or(VisibleWriter());
  const std::uint64_t size = file.size_bytes;

  if (file.activity == kNone && !writer.is_at_end) return {};
  if (file.activity != kGrowing && file.age >= kIdleWriterTime) return {};
  // logrotate leaves a log empty. Any other file is about to be written.
  if (size == 0) return writer.appends ? VersionTrust() : VersionTrust{0};

  // A writer that waits at the end of its file has only paused. A database writes elsewhere.
  const bool grows = file.activity == kGrowing || (writer.is_at_end && size >= kSingleWriteBytes);
  if (!begins_like_text(file.head))
    return {size, Warning::kHalfSaved,
            grows && !writer.appends ? Spares::kAnywhere : Spares::kNothing};

  if (may_be_log(file)) return {.warning = Warning::kIfShorter};
  // This may be `job > log.txt`, which must not keep each old checkpoint that has a vocab.txt.
  if (grows)
    return {size, Warning::kHalfSaved,
            has_temporary_name(file.name) ? Spares::kAnywhere : Spares::kAtItsDepth};
  // This is a whole pid or status file, or else the first lines of a long export.
  if (writer.is_at_end) return {kSingleWriteBytes, Warning::kIfShorter};
  return {.warning = Warning::kIfShorter};
}

bool begins_like_text(std::string_view head) {
  return head.find('\0') == head.npos && head.find_first_of("\r\n") != head.npos;
}

bool has_temporary_name(std::string_view path) {
  return path.ends_with(".tmp") || path.ends_with(".part");
}

std::string saved_extension(std::string_view path) {
  const std::filesystem::path file(path);
  return (has_temporary_name(path) ? file.stem() : file).extension();
}

std::string extension_at_depth(std::string_view path) {
  std::string text = "/*";
  for (auto depth = std::ranges::count(path, '/'); depth > 0; --depth) text += "/*";
  return text + std::filesystem::path(path).extension().native();
}

}  // namespace p2p
