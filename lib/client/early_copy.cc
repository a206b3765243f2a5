#include "client/early_copy.h"

#include <fcntl.h>

#include <cstring>
#include <mutex>
#include <shared_mutex>

#include "agent/fetch_json.h"
#include "agent/read_channel.h"
#include "agent/target_channel.h"
#include "base/json.h"
#include "client/shared_disk.h"
#include "content/chunk_proofs.h"
#include "engine/storage.h"
#include "net/disk_thread.h"
#include "os/disk_space.h"
#include "storage/download/journal.h"
#include "storage/records/url_copy.h"
#include "storage/reuse/planner.h"
#include "storage/update/update_plan.h"

namespace p2p::client {
namespace {

constexpr std::uint64_t kSpaceCheckBytes = std::uint64_t{64} * 1024 * 1024;

Error invalid_target_call() {
  return malformed_error("invalid request from the agent for the target");
}

// The copy must not take the space that this download, or another, needs in the store.
bool has_ample_space(const std::filesystem::path& folder, std::uint64_t missing_bytes) {
  constexpr std::uint64_t kMarginShare = 10;
  const auto disk = disk_space_at(folder);
  return disk && disk->free_bytes >= 2 * missing_bytes + disk->total_bytes / kMarginShare;
}

Bytes encode_part(const Part* part) {
  if (part == nullptr) return {};

  Bitfield entries(static_cast<ChunkIndex>(part->chosen.size()));
  for (ChunkIndex i = 0; i < entries.size(); ++i)
    if (part->chosen[i]) entries.set(i);
  return entries.to_wire();
}

class OnlyCopy {
 public:
  using Op = agent::TargetCall::Op;

  // `private_handlers` is null unless the transfer is private.
  OnlyCopy(const engine::Target& target, const PartPatterns& part, RequestSpace request_space,
           const PrivateCopyHandlers* private_handlers, std::stop_token stop,
           OpenedTarget opened = {})
      : target_(target),
        part_(part),
        request_space_(std::move(request_space)),
        private_(private_handlers),
        stop_(std::move(stop)),
        opened_(std::move(opened)) {}

  Result<std::size_t> handle(const agent::TargetCall& call, MutableBytes slot) {
    Result<std::size_t> length =
        call.op == Op::kManifest || call.op == Op::kOpen ? set_up(call, slot) : use(call, slot);
    const bool only_reads =
        call.op == Op::kRead || call.op == Op::kProof || call.op == Op::kReadEarlier;
    if (!length && !only_reads) {
      const std::unique_lock lock(mutex_);
      failure_ = length.error();
    }
    return length;
  }

  Fd open_staged() {
    const std::shared_lock lock(mutex_);
    return store_ ? store_->open_staged() : Fd();
  }

  Result<EarlyCopy> outcome() const {
    if (is_placed_) return EarlyCopy{store_, {}, true};
    P2P_TRY(failure_);
    return EarlyCopy();
  }

 private:
  Result<std::size_t> set_up(const agent::TargetCall& call, MutableBytes slot) {
    const std::unique_lock lock(mutex_);
    if (call.offset > encoded_.size() || is_placed_) return invalid_target_call();
    if (call.op == Op::kManifest) {
      encoded_.resize(call.offset);
      encoded_.insert(encoded_.end(), slot.begin(), slot.begin() + call.bytes);
      return std::size_t{0};
    }
    agent::TargetOpening opening{};
    std::memcpy(&opening, slot.data(), sizeof opening);
    content_.bytes = opening.content;
    store_.reset();  // that of an earlier download holds the lock
    failure_ = {};
    const Bytes encoded = std::exchange(encoded_, {});
    const bool is_opened = opened_.store != nullptr;
    if (is_opened) {
      manifest_ = opened_.manifest;
      store_ = std::exchange(opened_, {}).store;
    } else {
      P2P_TRY(open(encoded, opening));
    }
    layout_ = manifest_->layout();

    std::error_code ignored;
    std::string rest = std::filesystem::weakly_canonical(
        std::filesystem::absolute(store_->target(), ignored), ignored);
    if (call.chunk == agent::TargetCall::kWantsEarlier) rest += offer_earlier(!is_opened);
    const std::size_t bytes = put(store_->resumed().to_wire(), slot);
    return bytes + put(bytes_of(rest), slot.subspan(bytes));
  }

  Status open(ByteView encoded, const agent::TargetOpening& opening) {
    P2P_ASSIGN(Manifest manifest, decode_manifest(encoded));
    if (private_ != nullptr) P2P_TRY(private_->check(manifest));
    proofs_ = opening.has_proofs != 0
                  ? std::make_shared<ChunkProofs>(content_, manifest.layout().chunk_count())
                  : nullptr;
    StoreOptions options = only_copy_options(request_space_, stop_);
    options.resumes = opening.resumes != 0;
    options.is_read_by_name = private_ == nullptr;
    options.edition = opening.edition;
    options.proofs = proofs_;
    if (!part_.empty()) options.part = part_;
    if (const auto& copy = target_.placement.url_copy) options.ids = copy->ids_in(manifest);
    manifest_ = std::make_shared<const Manifest>(std::move(manifest));
    P2P_SET(store_, engine::open_target(target_, manifest_, content_, options));
    return {};
  }

  std::string offer_earlier(bool with_target) {
    std::vector<OldSource> sources;
    const auto add = [&](const OpenOldSources& open) {
      if (open) std::ranges::move(open().value_or({}), std::back_inserter(sources));
    };
    if (const UpdatePlan* const plan = store_->update(); plan != nullptr && !proofs_ && with_target)
      add(plan->older_version(missing_at_target(*store_, plan->manifest())));
    add(store_->earlier_version());

    earlier_ = agent::join_older(std::move(sources));
    return earlier_.sizes.empty() ? "" : '\0' + json_line(earlier_.sizes);
  }

  Result<std::size_t> use(const agent::TargetCall& call, MutableBytes slot) {
    const std::shared_lock lock(mutex_);
    if (!store_) return invalid_target_call();
    const std::size_t length =
        call.chunk < layout_.chunk_count() ? layout_.length_of(call.chunk) : 0;
    const MutableBytes data = slot.first(call.bytes);
    if (call.op == Op::kRead && length > 0 && call.offset + data.size() <= length) {
      P2P_TRY(store_->read(call.chunk, call.offset, data));
      return data.size();
    }
    if (call.op == Op::kReadEarlier && earlier_.bytes) {
      P2P_TRY(read_blocking(*earlier_.bytes, std::uint64_t{call.chunk} << 32 | call.offset, data));
      return data.size();
    }
    if (call.op == Op::kPart) return put(encode_part(store_->part()), slot);
    if (call.op == Op::kProof && length > 0 && proofs_ && proofs_->find(call.chunk))
      return put(encode_proof_record(content_, call.chunk, *proofs_->find(call.chunk)), slot);
    if (call.op == Op::kWrite && length > 0 && data.size() >= length) {
      if (const auto proven = decode_proof_record(data.subspan(length), content_, call.chunk);
          proven && proofs_)
        proofs_->keep(call.chunk, *proven);
      P2P_TRY(store_->write_chunk(call.chunk, data.first(length)));
    } else if (const auto verified = Bitfield::from_wire(data, layout_.chunk_count());
               verified && call.op == Op::kCheckpoint) {
      P2P_TRY(store_->checkpoint(*verified));
    } else if (verified && call.op == Op::kDiscard && !data.empty()) {
      P2P_TRY(store_->forget(*verified));
    } else if (call.op == Op::kCommit) {
      P2P_TRY(store_->commit());
      is_placed_ = true;
      if (private_ != nullptr) private_->on_placed({store_, manifest_});
    } else {
      P2P_TRY(call.op == Op::kDiscard ? store_->discard() : invalid_target_call());
    }
    return std::size_t{0};
  }

  static std::size_t put(ByteView result, MutableBytes slot) {
    P2P_CHECK(result.size() <= slot.size());
    std::copy(result.begin(), result.end(), slot.begin());
    return result.size();
  }

  const engine::Target& target_;
  const PartPatterns& part_;
  const RequestSpace request_space_;
  const PrivateCopyHandlers* const private_;
  const std::stop_token stop_;
  std::atomic<bool> is_placed_ = false;
  std::shared_mutex mutex_;  // guards the rest
  OpenedTarget opened_;
  Bytes encoded_;
  std::shared_ptr<const Manifest> manifest_;
  Layout layout_;
  ContentId content_;
  std::shared_ptr<ChunkProofs> proofs_;
  std::shared_ptr<Store> store_;
  agent::JoinedVersions earlier_;
  Status failure_;
};

// Writes each chunk that the target lacks once, whichever thread brings it first.
class EarlyWriter final : public ChunkWriter {
 public:
  EarlyWriter(const CopyOut& job, std::filesystem::path folder, std::stop_token stop)
      : job_(job), folder_(std::move(folder)), stop_(std::move(stop)) {}

  // Opens the target only now, since the agent may have the content already.
  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    P2P_ASSIGN(const bool is_due, claim(chunk, bytes.size()));
    Status written = is_due ? copy_.store->write_chunk(chunk, bytes) : Status();
    if (!written) has_failed_ = true;
    return written;
  }

  void copy_from(const OpenOldSources& older, const std::stop_token& stop) {
    const OldContents old(older().value_or({}));
    (void)plan_reuse(
        {*job_.manifest, old, Bitfield(layout_.chunk_count()), true, {1, nullptr, stop}}, *this);
  }

  // No write may be running.
  EarlyCopy finish(bool is_confirmed) {
    if (is_confirmed && !has_failed_) return copy_;
    if (copy_.store) (void)copy_.store->discard();
    return {};
  }

 private:
  Result<bool> claim(ChunkIndex chunk, std::size_t bytes) {
    const std::lock_guard lock(mutex_);
    if (chunk >= layout_.chunk_count() || bytes != layout_.length_of(chunk))
      return invalid_target_call();
    if (!copy_.store) {
      P2P_SET(copy_.store, open_target(job_, stop_));
      wanted_ = missing_at_target(*copy_.store, *job_.manifest);
    }
    if (!wanted_.reset(chunk)) return false;

    bytes_ += bytes;
    if (bytes_ % kSpaceCheckBytes < bytes &&
        !has_ample_space(folder_, layout_.total_bytes - bytes_)) {
      has_failed_ = true;
      return disk_full_error("the disk is filling up");
    }
    copy_.written.set(chunk);
    return true;
  }

  const CopyOut& job_;
  const Layout layout_ = job_.manifest->layout();
  const std::filesystem::path folder_;
  const std::stop_token stop_;
  std::atomic<bool> has_failed_ = false;
  std::mutex mutex_;  // guards the rest
  EarlyCopy copy_{nullptr, Bitfield(layout_.chunk_count())};
  Bitfield wanted_;
  std::uint64_t bytes_ = 0;
};

}  // namespace

EarlyCopy copy_during_download(const CopyOut& job, const OpenOldSources& older,
                               const std::filesystem::path& agent_store,
                               const ConnectTarget& connect, const std::stop_token& stop) {
  const auto place = place_of(job.target.output, *job.manifest);
  const bool may_be_updated =
      job.target.overwrite && (!job.manifest->excludes.empty() || !job.part.except.empty() ||
                               job.target.placement.url_copy);
  if (!place || may_be_updated || Store::is_updated(*place, job.target.placement)) return {};
  const auto folder = is_mount_point(AT_FDCWD, *place) ? *place : place->parent_path() / ".";
  if (!has_ample_space(folder, job.manifest->layout().total_bytes) ||
      (job.target.copy == CopyMode::kAuto && may_clone(agent_store, folder)))
    return {};
  const Result<Fd> socket = connect();
  if (!socket) return {};

  EarlyWriter writer(job, folder, stop);
  std::stop_source ended;
  const std::stop_callback on_stop(stop, [&] { ended.request_stop(); });
  const auto handle = [&](const agent::TargetCall& call, MutableBytes slot) -> Result<std::size_t> {
    if (!ended.stop_requested() && (call.op != agent::TargetCall::Op::kWrite ||
                                    !writer.write_chunk(call.chunk, slot.first(call.bytes))))
      ended.request_stop();
    return std::size_t{0};
  };
  bool is_confirmed = false;
  {
    net::DiskThread copier;
    if (older) copier.post([&] { writer.copy_from(older, ended.get_token()); });
    is_confirmed =
        agent::serve_target_calls(*socket, 1, handle, ended.get_token()) && !ended.stop_requested();
    ended.request_stop();  // copy_out() does the rest on more threads
  }
  return writer.finish(is_confirmed);
}

Result<EarlyCopy> serve_only_copy(const engine::Target& target, const PartPatterns& part,
                                  OpenedTarget& opened, const RequestSpace& request_space,
                                  const ConnectTarget& connect, const std::stop_token& stop) {
  P2P_ASSIGN(const Fd socket, connect());
  OnlyCopy copy(target, part, request_space, nullptr, stop, std::exchange(opened, {}));
  agent::serve_target_calls(socket, kOnlyCopyThreads, std::bind_front(&OnlyCopy::handle, &copy),
                            stop, std::bind_front(&OnlyCopy::open_staged, &copy));
  return copy.outcome();
}

Status serve_private_copy(const engine::Target& target, const PartPatterns& part,
                          const PrivateCopyHandlers& handlers, const ConnectTarget& connect,
                          const std::stop_token& stop) {
  P2P_ASSIGN(const Fd socket, connect());
  OnlyCopy copy(target, part, nullptr, &handlers, stop);
  agent::serve_target_calls(socket, kOnlyCopyThreads, std::bind_front(&OnlyCopy::handle, &copy),
                            stop);
  const auto outcome = copy.outcome();
  return outcome ? Status() : outcome.error().on(Side::kTarget);
}

}  // namespace p2p::client
