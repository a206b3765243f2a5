// Fragments: what one side sends over several TCP connections at once, and how the other side puts
// it in order again. A fragment holds whole frames.
//
// Wire: u64 number, counted from 0; u32 length; so many bytes. Nothing here is secret or vouched
// for: frames that are out of order do not open.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>

#include "base/bytes.h"
#include "base/result.h"

namespace p2p::net {

inline constexpr std::size_t kFragmentHeadBytes = 12;
// All messages that may wait for a connection, and a data frame.
inline constexpr std::size_t kMaxFragmentBytes = 4 * 1024 * 1024;

struct Fragment {
  std::uint64_t number = 0;
  Bytes bytes;
};

// With what it is to hold behind the head.
void put_fragment_head(std::uint8_t* to, std::uint64_t number, std::size_t bytes);

// The fragments that one TCP connection brings.
//
// Order of calls: read to place(), tell by on_read() how much came, and so on. Once the head of a
// fragment is there, number() is known, and no memory has been taken for the rest.
class FragmentReader {
 public:
  // Where the next bytes belong; never empty.
  MutableBytes place();
  // The fragment whose end this is, if it is one's. An error: it is too long, or empty.
  Result<std::optional<Fragment>> on_read(std::size_t bytes);

  // Returns the number of the fragment that is partly received.
  std::optional<std::uint64_t> number() const;
  std::size_t length() const { return length_; }
  bool begun() const { return have_ > 0 || length_ > 0; }

 private:
  std::array<std::uint8_t, kFragmentHeadBytes> head_{};
  std::size_t have_ = 0;    // of the head, or of the rest
  std::size_t length_ = 0;  // of the rest; 0 before the head is whole
  Fragment fragment_;
};

// Fragments that came before others that go ahead of them.
class FragmentOrder {
 public:
  // An error: one with this number has come before.
  Status add(Fragment fragment);
  // The next one, once it is there.
  std::optional<Bytes> take();

  std::uint64_t next_number() const { return next_; }
  bool has_next() const { return !waiting_.empty() && waiting_.begin()->first == next_; }
  bool empty() const { return waiting_.empty(); }
  std::size_t bytes() const { return bytes_; }

 private:
  std::map<std::uint64_t, Bytes> waiting_;
  std::uint64_t next_ = 0;
  std::size_t bytes_ = 0;
};

}  // namespace p2p::net
