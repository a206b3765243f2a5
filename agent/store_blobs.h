// StoreBlobs: an agent as those see it who bring registries, web servers and model hubs to the
// clients of its host.
#pragma once

#include <map>
#include <string>

#include "agent/blobs.h"
#include "engine/local_engine.h"

namespace p2p::agent {

class StoreBlobs : public Blobs {
 public:
  // The agent must outlive it.
  StoreBlobs(net::Loop& loop, engine::LocalEngine& agent);

  void open(engine::BlobSource order, OnOpen done) override;
  void find(const Sha256& digest, OnFound done) override;
  void remember(const std::string& name, const NameRecord& record) override;
  void look_up(const std::string& name, OnName done) override;

 private:
  bool learn(const std::string& name, const NameRecord& record);
  void save() const;

  net::Loop& loop_;
  engine::LocalEngine& agent_;
  std::map<std::string, NameRecord> names_;  // that this agent has heard of from an origin
};

// A record as it goes from host to host.
Bytes encode_name_record(const std::string& name, const NameRecord& record);
std::optional<NameRecord> decode_name_record(ByteView bytes, const std::string& name);

}  // namespace p2p::agent
