#include "storage/scan/changing_file.h"

#include <filesystem>

namespace p2p {

VersionTrust judge_changing_file(const ChangingFile& file) {
  using enum ChangingFile::Activity;
  using Warning = VersionTrust::Warning;
  using Spares = VersionTrust::Spares;
  using Writing = VersionTrust::Writing;
  if (file.activity == kNone && !file.writer) return {};
  if (file.activity != kGrowing && file.age >= kIdleWriterTime) return {};

  const std::uint64_t size = file.size_bytes;
  const bool is_text = begins_like_text(file.head);
  if (file.writer && !file.writer->appends) {
    const Spares spares = file.writer->is_stderr ? Spares::kNothing : Spares::kAll;
    if (!is_text) return {size, Warning::kHalfSaved, spares, Writing::kEmptyOrBinary};
    if (!file.writer->is_stderr) return {size, Warning::kHalfSaved, spares, Writing::kText};
    return {.warning = Warning::kIfShorter, .writing = Writing::kText};
  }

  // The writer appends, or is not visible. logrotate leaves a log empty.
  if (size == 0) return file.writer ? VersionTrust() : VersionTrust{0};
  if (is_text) return {.warning = Warning::kIfShorter};
  const bool may_be_checkpoint = file.activity == kGrowing && !file.writer;
  return {size, Warning::kHalfSaved, may_be_checkpoint ? Spares::kItsExtension : Spares::kNothing};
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

}  // namespace p2p
