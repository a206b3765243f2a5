#include "agent/command_target.h"

#include <fcntl.h>

#include <algorithm>
#include <climits>
#include <shared_mutex>

#include "absl/strings/str_cat.h"
#include "agent/fetch_json.h"
#include "agent/read_channel.h"
#include "base/json.h"
#include "base/text.h"
#include "content/chunk_proofs.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "os/resources.h"
#include "storage/download/journal.h"
#include "storage/files/file_set.h"
#include "storage/reuse/shared_files.h"

namespace p2p::agent {
namespace {

// A download waits this long for a target that lags behind, and then goes on without it.
constexpr Duration kOfferTimeout = std::chrono::milliseconds(20);

Error invalid_target_result() {
  return malformed_error("invalid response from the command that writes the target");
}

// Fills `out` with the result of `call`.
Status read_from(const std::weak_ptr<TargetCaller>& channel, TargetCall call, MutableBytes out) {
  const auto caller = channel.lock();
  if (!caller) return command_has_ended();

  call.bytes = static_cast<std::uint32_t>(out.size());
  return caller->call(call, {}, {}, [&](ByteView result) -> Status {
    if (result.size() != out.size()) return invalid_target_result();
    std::copy(result.begin(), result.end(), out.begin());
    return {};
  });
}

class CommandSource final : public ChunkReader {
 public:
  CommandSource(std::weak_ptr<TargetCaller> caller, const ContentId& content)
      : caller_(std::move(caller)), mount_(mount_of_command(content)) {}

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    return read_from(caller_, {TargetCall::Op::kRead, chunk, offset}, out);
  }
  const MountPoint& mount() const override { return mount_; }

 private:
  const std::weak_ptr<TargetCaller> caller_;
  const MountPoint mount_;
};

// Reads the chunks that the command has written, without a call for each. That fails if the agent's
// user may not read the files.
class StagedChunks {
 public:
  explicit StagedChunks(ChunkIndex chunks) : written_(chunks) {}

  // `staged`: see Store::open_staged().
  void open(const std::shared_ptr<const Manifest>& manifest, Fd staged) {
    if (!staged) return;
    const std::unique_lock lock(mutex_);
    if (manifest->root == Manifest::Root::kFile) {
      file_ = std::move(staged);  // its folder is private
      files_ = FileSet::open_at(manifest, Fd(::open("/proc/self/fd", O_PATH | O_CLOEXEC)),
                                absl::StrCat(file_.get()), {}, FileSet::Mode::kFollow);
    } else {
      files_ = FileSet::open_at(manifest, std::move(staged), {}, {}, FileSet::Mode::kRead);
    }
    files_->keep_no_descriptors();
  }
  void close() {
    const std::unique_lock lock(mutex_);
    files_.reset();
    file_ = {};
  }

  // False if it was written before.
  bool on_written(ChunkIndex chunk) { return !written_[chunk].exchange(true); }
  bool read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
    const std::shared_lock lock(mutex_);
    return files_ && written_[chunk] && files_->read(chunk, offset, out);
  }

 private:
  std::vector<std::atomic<bool>> written_;
  mutable std::shared_mutex mutex_;  // guards the rest
  Fd file_;
  std::unique_ptr<FileSet> files_;
};

// The unfinished download of another version, which only the command's user may read.
class EarlierBytes final : public ByteSource {
 public:
  explicit EarlierBytes(std::weak_ptr<TargetCaller> caller) : caller_(std::move(caller)) {}

  void read(Read, std::uint64_t offset, std::size_t bytes, Done done) override {
    const TargetCall call{TargetCall::Op::kReadEarlier, static_cast<std::uint32_t>(offset >> 32),
                          static_cast<std::uint32_t>(offset)};
    Bytes data(bytes);
    const Status read = read_from(caller_, call, data);
    read ? done(ByteView(data)) : done(read.error());
  }
  void cancel(Read) override {}

 private:
  const std::weak_ptr<TargetCaller> caller_;
};

// The command's Store. The engine verifies all that it reads from it.
class CommandStore final : public DownloadStore {
 public:
  using Op = TargetCall::Op;

  CommandStore(std::weak_ptr<TargetCaller> caller, std::shared_ptr<const Manifest> manifest,
               const ContentId& content, std::shared_ptr<ChunkProofs> proofs, bool is_private)
      : caller_(std::move(caller)),
        manifest_(std::move(manifest)),
        content_(content),
        proofs_(std::move(proofs)),
        zeros_(zero_chunks(*manifest_)),
        mount_(mount_of_command(content)),
        is_private_(is_private) {}

  Status open(const StoreOptions& options) {
    (void)await_writes();  // those of an earlier download
    const Bytes encoded = encode_manifest(*manifest_);
    for (std::uint32_t at = 0; at < encoded.size(); at += kMaxChunkBytes)
      P2P_TRY(call({Op::kManifest, 0, at},
                   ByteView(encoded).subspan(
                       at, std::min<std::size_t>(kMaxChunkBytes, encoded.size() - at))));
    const TargetOpening opening{content_.bytes, options.edition, options.resumes,
                                proofs_ != nullptr};
    P2P_TRY(call(
        {Op::kOpen, TargetCall::kWantsEarlier},
        ByteView(reinterpret_cast<const std::uint8_t*>(&opening), sizeof opening), {},
        [&](ByteView shared) -> Status {
          const Bytes result(shared.begin(), shared.end());
          const std::size_t bytes = std::min(result.size(), Bitfield::wire_bytes(zeros_.size()));
          auto resumed = Bitfield::from_wire(ByteView(result).first(bytes), zeros_.size());
          std::string_view rest = text_of(result).substr(bytes);
          target_ = take_until(rest, '\0').substr(0, PATH_MAX);
          if (!rest.empty())
            P2P_SET(earlier_, decode_json<std::vector<OlderSize>>(parse_untrusted_json(rest)));
          if (!resumed || !target_.is_absolute()) return invalid_target_result();
          resumed_ = *std::move(resumed);
          return {};
        }));
    // A blob's manifest has no hashes, so each of its chunks needs a proof.
    for (ChunkIndex i = resumed_.next_set(0); i < resumed_.size(); i = resumed_.next_set(i + 1))
      if (manifest_->chunk_hashes[i] == Digest() && !(proofs_ && restore_proof(i)))
        resumed_.reset(i);
    if (options.shared && proofs_) adopt_held(options.shared->hashes);

    if (options.part || is_private_) P2P_TRY(request_part());
    Bitfield wanted = part_ ? part_->chunks(*manifest_) : Bitfield(resumed_.size(), true);
    missing_ = (wanted -= resumed_).count();
    return {};
  }

  const Bitfield& resumed() const override { return resumed_; }
  const Bitfield& zeros() const override { return zeros_; }
  const std::filesystem::path& target() const override { return target_; }
  const Part* part() const override { return part_ ? &*part_ : nullptr; }
  OpenOldSources earlier_version() const override {
    if (earlier_.empty() || !std::ranges::all_of(earlier_, &OlderSize::is_valid)) return nullptr;
    return std::bind_front(split_older, std::make_shared<EarlierBytes>(caller_), earlier_);
  }
  Bitfield dropped() const override {
    return part_ ? chunks_of_others(*manifest_, *part_) : Bitfield();
  }
  const MountPoint& mount() const override { return mount_; }

  // The download goes on while the command writes, so a failure may be that of an earlier chunk.
  // The last write waits for all: only a blocked write shows that the command is suspended.
  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    const auto proven = proofs_ ? proofs_->find(chunk) : std::nullopt;
    // The command skips chunks of zeros, so their files may not exist yet.
    const bool is_stored = !zeros_.test(chunk);
    const Bytes proof = proven ? encode_proof_record(content_, chunk, *proven) : Bytes();
    P2P_ASSIGN(const auto caller, channel());
    if (is_stored && !is_private_ && !has_written_.exchange(true)) {
      Fd staged;
      P2P_TRY(caller->call({Op::kWrite, chunk, TargetCall::kWantsStaged}, bytes, proof, nullptr,
                           &staged));
      staged_.open(manifest_, std::move(staged));
    } else if (!caller->post({Op::kWrite, chunk}, bytes, Duration::max(), proof)) {
      return command_has_ended();
    }
    const bool is_last = is_stored && staged_.on_written(chunk) && --missing_ == 0;
    return is_last ? caller->await_posts() : caller->post_failure();
  }

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    const std::shared_lock lock(mutex_);
    if (placed_) return placed_->read(chunk, offset, out);
    if (held_.test(chunk)) return held_files_->read(chunk, offset, out);
    (void)await_writes(chunk);  // the failure of another chunk is no damage
    if (staged_.read(chunk, offset, out)) return {};
    Status got = read_from(caller_, {Op::kRead, chunk, offset}, out);
    // The agent logs this error, which may have a path.
    return got || !is_private_ ? got : got.error().reworded("a private copy cannot be read");
  }

  Status checkpoint(const Bitfield& verified) override {
    P2P_TRY(await_writes());
    return call({Op::kCheckpoint}, (Bitfield(verified) -= held_).to_wire());
  }
  Status discard() override { return forget({}); }
  Status forget(const Bitfield& chunks) override {
    staged_.close();
    (void)await_writes();
    return call({Op::kDiscard}, chunks.to_wire());
  }

  // The command ends now, so the agent reads the target itself. If it may not, sealing fails.
  Status commit() override {
    staged_.close();
    P2P_TRY(await_writes());
    P2P_TRY(call({Op::kCommit}));
    if (is_private_) return {};

    auto files = FileSet::open(manifest_, target_, FileSet::Mode::kRead);
    if (files) (*files)->keep_no_descriptors();
    const std::unique_lock lock(mutex_);
    if (files) placed_ = *std::move(files);
    return {};
  }

 private:
  Result<std::shared_ptr<TargetCaller>> channel() const {
    if (auto caller = caller_.lock()) return caller;
    return command_has_ended();
  }
  Status call(TargetCall what, ByteView data = {}, ByteView more = {},
              const TargetCaller::OnResult& on_result = nullptr) const {
    P2P_ASSIGN(const auto caller, channel());
    return caller->call(what, data, more, on_result);
  }
  Status await_writes(std::optional<ChunkIndex> chunk = std::nullopt) const {
    P2P_ASSIGN(const auto caller, channel());
    return caller->await_posts(chunk);
  }

  // These chunks lie in files that the update leaves as they are, so the command has none of them.
  void adopt_held(const std::vector<Digest>& hashes) {
    auto files = FileSet::open(manifest_, target_, FileSet::Mode::kRead);
    if (!files) return;
    held_files_ = *std::move(files);
    held_files_->keep_no_descriptors();
    for (ChunkIndex i = 0; i < hashes.size(); ++i)
      if (hashes[i] != Digest() && !resumed_.test(i) && proofs_->vouch(i, hashes[i])) held_.set(i);
    resumed_ |= held_;
  }

  // Only the command knows which of the selected files its target lacks.
  Status request_part() {
    return call({Op::kPart}, {}, {}, [&](ByteView shared) -> Status {
      if (shared.empty()) return {};
      const auto entries = Bitfield::from_wire(Bytes(shared.begin(), shared.end()),
                                               static_cast<ChunkIndex>(manifest_->entries.size()));
      if (!entries) return invalid_target_result();

      part_ = empty_part(*manifest_);
      for (ChunkIndex i = entries->next_set(0); i < entries->size(); i = entries->next_set(i + 1))
        part_->choose(*manifest_, i);
      return {};
    });
  }

  Status restore_proof(ChunkIndex chunk) {
    return call({Op::kProof, chunk}, {}, {}, [&](ByteView shared) -> Status {
      P2P_ASSIGN(const ProvenChunk proven,
                 decode_proof_record(Bytes(shared.begin(), shared.end()), content_, chunk));
      return proofs_->restore(chunk, proven) ? Status() : invalid_target_result();
    });
  }

  const std::weak_ptr<TargetCaller> caller_;  // the content may be served long after the command
  const std::shared_ptr<const Manifest> manifest_;
  const ContentId content_;
  const std::shared_ptr<ChunkProofs> proofs_;
  const Bitfield zeros_;
  const MountPoint mount_;
  const bool is_private_;
  Bitfield resumed_, held_{zeros_.size()};
  std::optional<Part> part_;
  std::vector<OlderSize> earlier_;
  std::unique_ptr<FileSet> held_files_;
  std::atomic<bool> has_written_ = false;
  std::atomic<ChunkIndex> missing_ = 0;
  StagedChunks staged_{zeros_.size()};
  std::filesystem::path target_;
  mutable std::shared_mutex mutex_;
  std::unique_ptr<FileSet> placed_;  // guarded by mutex_
};

}  // namespace

MountPoint mount_of_command(const ContentId& content) {
  return absl::StrCat("/proc/p2p/", content.hex());
}

bool CommandTarget::connect(Fd socket) {
  const std::lock_guard lock(mutex_);
  if (is_closed_ || caller_) return false;
  caller_ = TargetCaller::start(std::move(socket));
  is_closed_ = caller_ == nullptr;
  changed_.notify_all();
  return !is_closed_;
}

void CommandTarget::close(bool is_complete) {
  const std::lock_guard lock(mutex_);
  is_closed_ = true;
  changed_.notify_all();
  if (caller_) std::exchange(caller_, nullptr)->close(is_complete);
}

void CommandTarget::become_only_copy() {
  use_ = Use::kOnlyCopy;
  request_channel_();
}

std::shared_ptr<TargetCaller> CommandTarget::caller() {
  const std::lock_guard lock(mutex_);
  return caller_;
}

Result<std::unique_ptr<DownloadStore>> CommandTarget::open(std::shared_ptr<const Manifest> manifest,
                                                           const ContentId& content,
                                                           const StoreOptions& options) {
  if (std::unique_lock lock(mutex_);
      !changed_.wait(lock, options.resume_job.stop, [this] { return caller_ || is_closed_; }))
    return interrupted_error("interrupted");
  auto store = std::make_unique<CommandStore>(caller(), std::move(manifest), content,
                                              options.proofs, use_ == Use::kPrivate);
  P2P_TRY(store->open(options));
  return std::unique_ptr<DownloadStore>(std::move(store));
}

Result<net::ContentIo> CommandTarget::open_source(const ContentId& content,
                                                  std::uint64_t manifest_bytes) {
  if (manifest_bytes > kMaxManifestBytes) return invalid_target_result();
  P2P_TRY(check_manifest_memory(0, manifest_bytes, own_resources().memory_bytes));

  Bytes encoded;
  while (encoded.size() < manifest_bytes) {
    const auto at = static_cast<std::uint32_t>(encoded.size());
    encoded.resize(std::min<std::uint64_t>(manifest_bytes, std::uint64_t{at} + kMaxChunkBytes));
    P2P_TRY(read_from(caller(), {TargetCall::Op::kReadManifest, 0, at},
                      MutableBytes(encoded).subspan(at)));
  }
  if (content_id_of(encoded) != content) return invalid_target_result();

  P2P_ASSIGN(Manifest decoded, decode_manifest(encoded));
  const auto manifest = std::make_shared<const Manifest>(std::move(decoded));
  return net::ContentIo{manifest, manifest->layout(),
                        std::make_shared<CommandSource>(caller(), content), nullptr,
                        std::move(encoded)};
}

// Each wait that fails is the last until the target has taken a chunk without one.
void CommandTarget::offer(ChunkIndex chunk, ByteView bytes) {
  if (const auto channel = caller())
    is_lagging_ = !channel->post({TargetCall::Op::kWrite, chunk}, bytes,
                                 is_lagging_ ? Duration::zero() : kOfferTimeout);
}

}  // namespace p2p::agent
