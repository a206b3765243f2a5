#include "net/connection/fragments.h"

#include <utility>

#include "base/check.h"

namespace p2p::net {

void put_fragment_head(std::uint8_t* to, std::uint64_t number, std::size_t bytes) {
  P2P_CHECK(bytes > 0 && bytes <= kMaxFragmentBytes);
  put_u64(to, number);
  put_u32(to + 8, static_cast<std::uint32_t>(bytes));
}

std::optional<std::uint64_t> FragmentReader::number() const {
  if (length_ == 0) return std::nullopt;
  return fragment_.number;
}

MutableBytes FragmentReader::place() {
  if (length_ == 0) return MutableBytes(head_).subspan(have_);
  fragment_.bytes.resize(length_);
  return MutableBytes(fragment_.bytes).subspan(have_);
}

Result<std::optional<Fragment>> FragmentReader::on_read(std::size_t bytes) {
  have_ += bytes;
  if (length_ == 0) {
    if (have_ < head_.size()) return std::optional<Fragment>();
    fragment_.number = get_u64(head_.data());
    const std::size_t length = get_u32(head_.data() + 8);
    if (length == 0 || length > kMaxFragmentBytes)
      return malformed_error("sent a fragment of ", length, " bytes");
    length_ = length;
    have_ = 0;
    return std::optional<Fragment>();
  }
  if (have_ < length_) return std::optional<Fragment>();
  have_ = length_ = 0;
  return std::optional(std::exchange(fragment_, {}));
}

Status FragmentOrder::add(Fragment fragment) {
  const std::size_t bytes = fragment.bytes.size();
  if (fragment.number < next_ ||
      !waiting_.emplace(fragment.number, std::move(fragment.bytes)).second)
    return malformed_error("sent fragment ", fragment.number, " twice");
  bytes_ += bytes;
  return {};
}

std::optional<Bytes> FragmentOrder::take() {
  if (!has_next()) return std::nullopt;
  Bytes bytes = std::move(waiting_.extract(waiting_.begin()).mapped());
  bytes_ -= bytes.size();
  ++next_;
  return bytes;
}

}  // namespace p2p::net
