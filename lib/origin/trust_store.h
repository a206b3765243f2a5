// Shares parsed CA certificates between the TLS connections of a process. libcurl would parse its
// bundle for each connection, which takes OpenSSL 3.0 about 50 ms.
//
// libcurl still loads the first connection's store, so it alone decides which certificates are
// trusted, and with which flags. Later connections only verify against that same store.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/optional_library.h"

namespace p2p::origin {

// The most recent ones are kept. An agent's callers may each bring their own certificates.
inline constexpr std::size_t kMaxTrustStores = 8;

// Functions of the OpenSSL that libcurl uses, which is not the one that p2p is linked with.
struct SystemOpenSsl {
  // Nothing for another TLS backend. `version` is libcurl's name of it.
  static std::optional<SystemOpenSsl> of(OptionalLibrary curl, const char* version);

  int (*context_up_ref)(void*);
  void (*context_free)(void*);
  void* (*context_get_cert_store)(const void*);
  long (*context_ctrl)(void*, int, long, void*);
};

// A key for TrustStore that changes when one of these files or folders does. Empty if none exists.
std::string trust_key_of(const std::vector<std::string>& paths);

// The trust store of one libcurl handle. For each request: begin(), on_connection() if that opens
// one, and on_verified() when a response has come.
class TrustStore {
 public:
  explicit TrustStore(const SystemOpenSsl& ssl) : ssl_(ssl) {}

  // Equal keys stand for equal certificates. True if they are parsed already, so that libcurl must
  // load none.
  bool begin(const std::string& key);
  // Gets the connection's SSL_CTX. False on failure.
  bool on_connection(void* context);
  void on_verified();

 private:
  SystemOpenSsl ssl_;
  std::string key_;
  std::shared_ptr<void> shared_, loaded_;  // each an SSL_CTX, which owns its store
  unsigned loads_ = 0;
};

}  // namespace p2p::origin
