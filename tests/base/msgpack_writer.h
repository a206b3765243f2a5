// msgpack's own packer, with which tests spell the inputs of codecs.
#pragma once

#include <msgpack.hpp>
#include <string_view>

#include "base/bytes.h"

namespace p2p {

using MsgpackBuffer = msgpack::sbuffer;
using MsgpackWriter = msgpack::packer<msgpack::sbuffer>;

inline void write_bin(MsgpackWriter& writer, ByteView bytes) {
  const auto size = static_cast<std::uint32_t>(bytes.size());
  writer.pack_bin(size);
  if (size > 0) writer.pack_bin_body(text_of(bytes).data(), size);
}

inline void write_str(MsgpackWriter& writer, std::string_view text) {
  writer.pack(std::string(text));
}

inline Bytes to_bytes(const MsgpackBuffer& buffer) {
  return {buffer.data(), buffer.data() + buffer.size()};
}

}  // namespace p2p
