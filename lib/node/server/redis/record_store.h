// RecordStore: the latest records of names (tracker/name_table.h) in a redis server, so that
// trackers know each other's, and a tracker that was restarted has them. It speaks on the
// connections of RedisStore. docs/protocol.md has the keys and the channel.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "node/server/redis/connection.h"
#include "node/server/redis/read_queue.h"
#include "tracker/owner.h"

namespace p2p::redis {

// Asked for at once.
inline constexpr std::size_t kMaxRecordsRead = 256;
// Names may come and go faster than the server answers. Past this, all present names are read anew.
inline constexpr std::size_t kMaxRecordsToRead = 2 * tracker::kMaxNames;

class RecordStore {
 public:
  // `drain` carries out the owner's actions.
  RecordStore(tracker::Owner& owner, unsigned database, std::function<void()> drain);

  // The server answers from now on, until end(). What it has is compared with all that is known
  // here.
  void begin(std::shared_ptr<RedisConnection> commands,
             const std::shared_ptr<RedisConnection>& news);
  void end();

  // While the server is down: nothing, since begin() does both.
  void read(const SwarmId& name);
  void write(const SwarmId& name, ByteView signed_record);
  // False: of another channel.
  bool on_published(std::string_view channel, std::string_view payload);
  std::size_t waiting() const { return to_read_.size(); }

 private:
  void read_all();
  void read_more();
  void tell(const SwarmId& name, std::string_view signed_record);

  tracker::Owner& owner_;
  std::string channel_;
  std::function<void()> drain_;
  std::shared_ptr<RedisConnection> commands_;  // null: the server is down
  ReadQueue to_read_;
  std::size_t being_read_ = 0;
  bool told_of_refusal_ = false;
};

}  // namespace p2p::redis
