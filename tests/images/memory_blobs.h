// An agent's blobs as a test has them: in memory, read from their origin where they are missing.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "agent/blobs.h"
#include "net/loop.h"

namespace p2p::test {

class MemoryBlobs : public agent::Blobs {
 public:
  MemoryBlobs(net::Loop& loop, std::shared_ptr<origin::Client> client)
      : loop_(loop), client_(std::move(client)) {}
  ~MemoryBlobs() override;

  void open(engine::BlobSource order, OnOpen done) override;
  void find(const Sha256& digest, BlobKind kind, OnFound done) override;
  std::uint64_t stored_bytes(const ContentId&) const override { return 0; }
  void remember(const std::string& name, const agent::NameRecord& record) override;
  void look_up(const std::string& name, OnName done) override;

  // On the loop's thread:
  void put(const std::string& text);
  void put_as(const Sha256& digest, const std::string& text) { stored_[digest] = text; }
  void forget(const Sha256& digest) { stored_.erase(digest); }
  // From now on blobs that are not here never come.
  void hang() { hangs_ = true; }
  // The blob's first chunk has these bytes, from a peer that is not trusted. The rest never comes,
  // and the reader is returned so that the test can fail it.
  std::shared_ptr<engine::Reader> put_first_chunk(const Sha256& digest, const std::string& text);
  const std::vector<engine::BlobSource>& orders() const { return orders_; }
  const std::map<std::string, agent::NameRecord>& names() const { return names_; }
  std::size_t origin_reads() const { return reads_; }

 private:
  net::Loop& loop_;
  const std::shared_ptr<origin::Client> client_;
  std::map<Sha256, std::string> stored_;
  std::map<Sha256, std::shared_ptr<engine::Reader>> partial_;
  std::set<Sha256> closed_;
  std::map<std::string, agent::NameRecord> names_;
  std::vector<engine::BlobSource> orders_;
  std::vector<std::thread> threads_;
  std::size_t reads_ = 0;
  bool hangs_ = false;
};

}  // namespace p2p::test
