#include "engine/url/sync/object_spool.h"

#include <unistd.h>

#include <cstdlib>
#include <utility>

#include "origin/document.h"
#include "origin/object_checksums.h"
#include "os/unnamed_file.h"

namespace p2p::engine {
namespace {

// No listing confirms a spooled version, and a gateway may send its own page or an older version.
bool is_version_of(const origin::Object& listed, const origin::Object& read,
                   const origin::Answer& answer) {
  const auto has_md5 = [](auto& one) { return origin::md5_of_etag(one.state.etag) != Checksum(); };
  if (has_md5(listed) && read.state.etag == listed.state.etag)
    return read.bytes() == listed.bytes();
  if (read.state.etag.empty() && !listed.state.etag.empty()) return false;
  if (read.state.etag != listed.state.etag && read.modified != 0 && read.modified < listed.modified)
    return false;
  if (!answer.header("x-goog-generation").empty() || !answer.header("x-ms-blob-type").empty())
    return true;
  return has_md5(read) || ((!has_md5(listed) || read.bytes() == 0) &&
                           !answer.header("content-type").starts_with("text/html"));
}

}  // namespace

ObjectSpool::ObjectSpool(origin::Client& client, const origin::Listing& listing,
                         const SpoolOptions& options, std::uint64_t room)
    : client_(client), listing_(listing), options_(options), room_(room) {
  if (auto made = make_unnamed_file(options.folder)) *file_ = *std::move(made);

  source_ = std::make_shared<ObjectSource>(
      ObjectSource::Kind::kSpool,
      [file = file_, folder = options_.folder](std::uint64_t offset, MutableBytes out,
                                               const std::stop_token&) {
        return read_all(file->get(), out.data(), out.size(), static_cast<off_t>(offset), folder);
      });
}

Result<origin::Object> ObjectSpool::find(const origin::Object& object) const {
  const origin::Request request = listing_.request_for({object.path});
  P2P_ASSIGN(const auto found, get_first_byte(client_, request, {}, options_.stop));
  if (found.answer.status / 100 != 2) return Error{};
  return origin::object_of(listing_, object.path, found.answer);
}

Result<ObjectPlace> ObjectSpool::add(origin::Object& object) {
  if (!has_space(object.bytes())) {
    P2P_TRY(find(object));  // it may have vanished
    if (size_ + object.bytes() > kMaxSpooledBytes) return Error{ErrorCode::kLimit};
    return system_error("store a changing object in", options_.folder, ENOSPC);
  }

  std::optional<origin::Answer> first;
  std::uint64_t start = 0, bytes = 0;
  origin::ReadHooks hooks;
  hooks.on_answer = [&](const origin::Answer& answer) -> Status {
    if (first) return {};
    first = answer;
    if (!answer.file_bytes || !has_space(*answer.file_bytes)) return Error{ErrorCode::kLimit};
    start = size_.fetch_add(*answer.file_bytes);
    return {};
  };
  const auto append = [&](ByteView more) -> Status {
    if (bytes + more.size() > *first->file_bytes) return Error{};
    P2P_TRY(options_.on_received(more.size()));
    const auto offset = static_cast<off_t>(start + std::exchange(bytes, bytes + more.size()));
    return write_all(file_->get(), more.data(), more.size(), offset, options_.folder);
  };

  origin::FileState state{.lacks_digest = true};
  P2P_TRY(origin::read_file(client_, listing_.request_for({object.path}), state, 0, append,
                            options_.stop, {.timeout = options_.timeout}, std::move(hooks)));
  if (!first) return Error{};

  origin::Object read = origin::object_of(listing_, object.path, *first);
  // A proxy may give a truncated body a matching length, so an unlisted size needs confirmation.
  if (read.state.etag != object.state.etag) {
    const auto again = find(object);
    if (!again && again.error().cause != Cause::kNotFound) return again.error();
    if (again && again->state.etag == read.state.etag)
      read.state.bytes = again->state.bytes.value_or(bytes);
  }
  if (read.state.bytes != bytes || read.path != object.path || !is_version_of(object, read, *first))
    return malformed_error("the response for ", listing_.request_for(object).key,
                           " is not that object; check the server or its proxy");

  if (listing_.checksums) P2P_TRY(listing_.checksums->on_response(read, *first));
  object = std::move(read);
  return ObjectPlace{source_, start};
}

}  // namespace p2p::engine
