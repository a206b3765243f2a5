#include "images/import/spooled_tar.h"

#include <archive.h>
#include <archive_entry.h>

#include <algorithm>
#include <optional>

#include "base/check.h"
#include "base/units.h"
#include "os/unnamed_file.h"

namespace p2p::images {
namespace {

constexpr std::size_t kTarBlockBytes = std::size_t{256} * 1024;

// A reader of libarchive; see archive_read(3).
class ArchiveStream {
 public:
  explicit ArchiveStream(const SpooledTar::Input& input) : input_(input) { P2P_CHECK(reader_); }

  Status open(int (*support_format)(archive*)) {
    for (const auto support : {archive_read_support_filter_gzip, archive_read_support_filter_bzip2,
                               archive_read_support_filter_xz, archive_read_support_filter_zstd,
                               archive_read_support_format_empty, support_format})
      support(reader_.get());
    if (archive_read_open(reader_.get(), this, nullptr, on_read, nullptr) != ARCHIVE_OK)
      return error();
    return {};
  }

  // Null at the end. A warning concerns only an entry's metadata.
  Result<archive_entry*> next() {
    archive_entry* entry = nullptr;
    const int outcome = archive_read_next_header(reader_.get(), &entry);
    if (outcome == ARCHIVE_EOF) return {nullptr};
    if (outcome != ARCHIVE_OK && outcome != ARCHIVE_WARN) return error();
    return entry;
  }

  SpooledTar::Input entry_data() {
    return [this](MutableBytes out) -> Result<std::size_t> {
      const la_ssize_t bytes = archive_read_data(reader_.get(), out.data(), out.size());
      if (bytes < 0) return error();
      return static_cast<std::size_t>(bytes);
    };
  }

 private:
  static la_ssize_t on_read(archive* /*reader*/, void* data, const void** block) {
    ArchiveStream& self = *static_cast<ArchiveStream*>(data);
    *block = self.block_.data();
    const auto bytes = self.input_(self.block_);
    if (bytes) return static_cast<la_ssize_t>(*bytes);
    self.input_error_ = bytes.error();
    return ARCHIVE_FATAL;
  }

  Error error() const {
    const char* const why = archive_error_string(reader_.get());
    return input_error_.value_or(malformed_error("it is truncated, damaged or not a tar archive",
                                                 why != nullptr ? ": " : "",
                                                 why != nullptr ? why : ""));
  }

  const SpooledTar::Input& input_;
  Bytes block_ = Bytes(kTarBlockBytes);
  std::optional<Error> input_error_;
  const std::unique_ptr<archive, int (*)(archive*)> reader_{archive_read_new(), archive_read_free};
};

Status for_each_block(const SpooledTar::Input& input,
                      const std::function<Status(ByteView)>& on_block) {
  for (Bytes block(kTarBlockBytes);;) {
    P2P_ASSIGN(const std::size_t bytes, input(block));
    if (bytes == 0) return {};
    P2P_TRY(on_block(ByteView(block).first(bytes)));
  }
}

std::string tar_key(const std::filesystem::path& path) {
  return path.lexically_normal().relative_path();
}

}  // namespace

Result<SpooledTar> SpooledTar::read(const Input& input, const std::filesystem::path& folder,
                                    std::uint64_t max_bytes) {
  SpooledTar tar;
  P2P_ASSIGN(Fd spool, make_unnamed_file(folder));
  tar.spool_ = std::make_shared<const Fd>(std::move(spool));
  tar.folder_ = folder;
  tar.max_bytes_ = max_bytes;

  ArchiveStream stream(input);
  P2P_TRY(stream.open(archive_read_support_format_tar));
  for (std::size_t entries = 0;; ++entries) {
    P2P_ASSIGN(archive_entry* const entry, stream.next());
    if (entry == nullptr) break;
    if (entries == kMaxTarEntries)
      return limit_error("it has more than ", kMaxTarEntries, " entries, unlike a saved image");

    // Archives link a repeated layer to its first copy, which its digest finds too.
    const char* const path = archive_entry_pathname(entry);
    const bool is_file =
        archive_entry_filetype(entry) == AE_IFREG && archive_entry_hardlink(entry) == nullptr;
    if (!is_file || path == nullptr) continue;
    if (std::string_view(path).size() > kMaxTarPathBytes)
      return limit_error("it has a path of more than ", kMaxTarPathBytes, " bytes");
    P2P_ASSIGN(const SpooledFile file, tar.add(stream.entry_data()));
    tar.paths_[tar_key(path)] = file.digest;
  }

  if (tar.files_.empty()) return malformed_error("it is empty");
  P2P_TRY(for_each_block(input, [](ByteView) { return Status(); }));
  return tar;
}

Result<SpooledFile> SpooledTar::add(const Input& data) {
  const std::uint64_t offset = bytes_;
  Sha256Hasher hasher;
  P2P_TRY(for_each_block(data, [&](ByteView block) -> Status {
    const auto at = static_cast<off_t>(std::exchange(bytes_, bytes_ + block.size()));
    if (bytes_ > max_bytes_) return limit_error("it is larger than ", format_bytes(max_bytes_));
    hasher.update(block);
    return write_all(spool_->get(), block.data(), block.size(), at, folder_);
  }));
  const SpooledFile file{hasher.finish(), offset, bytes_ - offset};
  files_.emplace(file.digest, file);
  return file;
}

SpooledTar::Input SpooledTar::input_of(ByteView bytes) {
  return [bytes](MutableBytes out) mutable -> Result<std::size_t> {
    const std::size_t count = std::min(bytes.size(), out.size());
    std::copy_n(bytes.begin(), count, out.begin());
    bytes = bytes.subspan(count);
    return count;
  };
}

const SpooledFile* SpooledTar::find(const std::string& path) const {
  const auto found = paths_.find(tar_key(path));
  return found != paths_.end() ? find(found->second) : nullptr;
}

const SpooledFile* SpooledTar::find(const Sha256& digest) const {
  const auto found = files_.find(digest);
  return found != files_.end() ? &found->second : nullptr;
}

Result<std::string> SpooledTar::text_of(const SpooledFile& file, std::size_t max_bytes) const {
  std::string text(std::min(file.bytes, max_bytes), '\0');
  P2P_TRY(
      read_all(spool_->get(), text.data(), text.size(), static_cast<off_t>(file.offset), folder_));
  return text;
}

Result<Sha256> SpooledTar::decompressed_digest(const SpooledFile& file) const {
  std::uint64_t done = 0, decompressed = 0;
  const Input input = [&](MutableBytes out) -> Result<std::size_t> {
    const std::size_t bytes = std::min(out.size(), file.bytes - done);
    const auto at = static_cast<off_t>(file.offset + std::exchange(done, done + bytes));
    P2P_TRY(read_all(spool_->get(), out.data(), bytes, at, folder_));
    return bytes;
  };
  ArchiveStream stream(input);
  P2P_TRY(stream.open(archive_read_support_format_raw));
  P2P_ASSIGN(const archive_entry* const entry, stream.next());
  if (entry == nullptr) return sha256_of({});

  Sha256Hasher hasher;
  P2P_TRY(for_each_block(stream.entry_data(), [&](ByteView block) -> Status {
    decompressed += block.size();
    if (decompressed > max_bytes_)
      return limit_error("a layer is larger than ", format_bytes(max_bytes_));
    hasher.update(block);
    return {};
  }));
  return hasher.finish();
}

}  // namespace p2p::images
