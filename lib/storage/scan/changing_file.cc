#include "storage/scan/changing_file.h"

#include <filesystem>

namespace p2p {
namespace {

// Those of vim are .NAME.swp, .NAME.swo and so on down to .NAME.swa; nano and Kate have their own.
bool is_swap_file(std::string_view name) {
  if (!name.starts_with('.')) return false;
  const bool is_of_vim =
      name.back() >= 'a' && name.back() <= 'p' && name.substr(0, name.size() - 1).ends_with(".sw");
  return is_of_vim || name.ends_with(".kate-swp");
}

}  // namespace

VersionTrust judge_changing_file(const ChangingFile& file) {
  using enum ChangingFile::Activity;
  using Warning = VersionTrust::Warning;
  using Spares = VersionTrust::Spares;
  using Writing = VersionTrust::Writing;
  if ((file.activity == kNone && !file.writer) || is_swap_file(file.name)) return {};
  if (file.activity != kGrowing && file.age >= kIdleWriterTime) return {};

  const std::uint64_t size = file.size_bytes;
  const bool is_text = begins_like_text(file.head);
  if (file.writer && !file.writer->appends) {
    // An empty file is more often a lock than a checkpoint that has just been begun.
    const Spares others = size == 0 ? Spares::kItsExtension : Spares::kAll;
    const Spares spares = file.writer->is_stderr ? Spares::kNothing : others;
    if (size == 0) return {size, Warning::kNone, spares, Writing::kEmptyOrText};
    if (!is_text) return {size, Warning::kHalfSaved, spares, Writing::kBinary};
    if (!file.writer->is_stderr) return {size, Warning::kHalfSaved, spares, Writing::kEmptyOrText};
    return {.warning = Warning::kIfShorter, .writing = Writing::kEmptyOrText};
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
