#include "engine/url/sync/direct_reads.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "base/transformed.h"
#include "origin/object_checksums.h"

namespace p2p::engine {
namespace {

Status read_listed(origin::Client& client, const origin::Listing& listing,
                   const origin::Object& object, std::uint64_t first, MutableBytes out) {
  if (first + out.size() > object.bytes()) return usage_error("read past the end of ", object.path);
  origin::Request request = listing.request_for(object);
  request.end_byte = first + out.size();

  const auto take = [&](ByteView bytes) {
    std::copy(bytes.begin(), bytes.end(), out.begin());
    out = out.subspan(bytes.size());
    return Status();
  };
  const auto on_answer = [&](const origin::Answer& answer) {
    return listing.checksums->on_response(object, answer);
  };
  origin::FileState state = object.state;
  return read_file(client, request, state, first, take, {}, {}, {.on_answer = on_answer});
}

}  // namespace

DirectRead direct_reads(std::shared_ptr<origin::Client> client,
                        std::shared_ptr<const origin::Listing> listing) {
  const auto ends = std::make_shared<std::vector<std::uint64_t>>(
      transformed(listing->objects, &origin::Object::bytes));
  std::partial_sum(ends->begin(), ends->end(), ends->begin());

  return [client = std::move(client), listing = std::move(listing), ends](std::uint64_t offset,
                                                                          MutableBytes out) {
    const auto end = std::ranges::upper_bound(*ends, offset);
    const origin::Object& object = listing->objects[end - ends->begin()];
    return read_listed(*client, *listing, object, offset - (*end - object.bytes()), out);
  };
}

}  // namespace p2p::engine
