#include "node/server/redis/record_store.h"

#include <hiredis/hiredis.h>

#include <utility>

#include "absl/strings/str_cat.h"
#include "crypto/signed_record.h"
#include "net/log.h"

namespace p2p::redis {
namespace {

// A hash with one field, as those of swarms are: a user of the server that may read and write those
// needs no other rights.
constexpr std::string_view kField = "word";

std::string key_of(const SwarmId& name) { return "p2p:name:" + name.hex(); }

// Empty: there is none.
std::string_view word_in(const redisReply& reply) {
  if (reply.type != REDIS_REPLY_ARRAY || reply.elements != 2) return {};
  const redisReply& fields = *reply.element[1];
  if (fields.type != REDIS_REPLY_ARRAY) return {};
  for (std::size_t i = 0; i + 1 < fields.elements; i += 2) {
    const redisReply &field = *fields.element[i], &value = *fields.element[i + 1];
    if (field.type == REDIS_REPLY_STRING && value.type == REDIS_REPLY_STRING &&
        std::string_view(field.str, field.len) == kField)
      return {value.str, value.len};
  }
  return {};
}

}  // namespace

RecordStore::RecordStore(tracker::Owner& owner, unsigned database, std::function<void()> drain)
    : owner_(owner),
      // Channels, unlike keys, are the same in all databases of a server.
      channel_(absl::StrCat("p2p:names:", database)),
      drain_(std::move(drain)) {}

void RecordStore::begin(std::shared_ptr<RedisConnection> commands,
                        const std::shared_ptr<RedisConnection>& news) {
  commands_ = std::move(commands);
  // First the news, then what is kept: so nothing is missed between the two.
  news->call({"SUBSCRIBE", channel_}, nullptr);
  news->flush();
  read_all();
}

void RecordStore::read_all() {
  to_read_.clear();
  for (const SwarmId& name : owner_.names().all()) to_read_.push(name);
  read_more();
}

void RecordStore::end() {
  commands_.reset();
  to_read_.clear();
  being_read_ = 0;
}

void RecordStore::read(const SwarmId& name) {
  if (!commands_) return;
  if (to_read_.size() >= kMaxRecordsToRead) return read_all();
  to_read_.push(name);
  read_more();
}

void RecordStore::read_more() {
  while (being_read_ < kMaxRecordsRead && !to_read_.empty()) {
    const SwarmId name = to_read_.pop();
    ++being_read_;
    commands_->call({"HSCAN", key_of(name), "0"}, [this, name](const redisReply& reply) {
      --being_read_;
      tell(name, word_in(reply));
      if (commands_) read_more();
    });
  }
  commands_->flush();
}

void RecordStore::write(const SwarmId& name, ByteView signed_record) {
  if (!commands_) return;
  const std::string life =
      absl::StrCat(std::chrono::ceil<std::chrono::milliseconds>(tracker::kNameLife).count());
  commands_->call({"HSET", key_of(name), kField, text_of(signed_record)},
                  [this, name](const redisReply& reply) {
                    if (reply.type != REDIS_REPLY_ERROR || std::exchange(told_of_refusal_, true))
                      return;
                    net::log_warn("the store refuses to store a name's signed record (",
                                  key_of(name), "): ", shown(reply));
                  });
  commands_->call({"PEXPIRE", key_of(name), life}, [](const redisReply&) {});
  commands_->call({"PUBLISH", channel_, text_of(signed_record)}, [](const redisReply&) {});
  commands_->flush();
}

bool RecordStore::on_published(std::string_view channel, std::string_view payload) {
  if (channel != channel_) return false;
  if (const auto signed_record = SignedRecord::decode(bytes_of(payload)))
    tell(signed_record->swarm(), payload);
  return true;
}

void RecordStore::tell(const SwarmId& name, std::string_view signed_record) {
  owner_.on_stored_word(name, bytes_of(signed_record), net::Loop::now());
  drain_();
}

}  // namespace p2p::redis
