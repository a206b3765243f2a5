#include "origin/trust_store.h"

#include <sys/stat.h>

#include <mutex>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/recent.h"

namespace p2p::origin {
namespace {

// SSL_CTRL_SET_VERIFY_CERT_STORE. Unlike the context's own store, libcurl never adds to this one.
constexpr int kSetVerifyStore = 106;

struct ParsedStores {
  std::mutex mutex;
  Recent<std::string, std::shared_ptr<void>> contexts{kMaxTrustStores};
};

// Never destroyed, since detached threads may connect during exit().
ParsedStores& parsed_stores() {
  static auto* const stores = new ParsedStores();
  return *stores;
}

}  // namespace

std::optional<SystemOpenSsl> SystemOpenSsl::of(OptionalLibrary curl, const char* version) {
  if (version == nullptr || !std::string_view(version).starts_with("OpenSSL/")) return std::nullopt;
  const SystemOpenSsl ssl{curl.find<decltype(context_up_ref)>("SSL_CTX_up_ref"),
                          curl.find<decltype(context_free)>("SSL_CTX_free"),
                          curl.find<decltype(context_get_cert_store)>("SSL_CTX_get_cert_store"),
                          curl.find<decltype(context_ctrl)>("SSL_CTX_ctrl")};
  return curl.missing().empty() ? std::optional(ssl) : std::nullopt;
}

std::string trust_key_of(const std::vector<std::string>& paths) {
  std::string key;
  for (const std::string& path : paths)
    if (struct stat file{}; stat(path.c_str(), &file) == 0)
      absl::StrAppend(&key, path, " ", file.st_ino, " ", file.st_size, " ", file.st_ctim.tv_sec,
                      ".", file.st_ctim.tv_nsec, "\n");
  return key;
}

bool TrustStore::begin(const std::string& key) {
  if (std::exchange(key_, key) != key) loads_ = 0;
  shared_ = loaded_ = nullptr;
  // libcurl reuses a connection only with the same CA options, so the first one keeps its own.
  if (loads_ == 1 || key.empty()) return false;

  const std::lock_guard lock(parsed_stores().mutex);
  if (const auto* const found = parsed_stores().contexts.find(key)) shared_ = *found;
  return shared_ != nullptr;
}

bool TrustStore::on_connection(void* context) {
  if (shared_)
    return ssl_.context_ctrl(context, kSetVerifyStore, 1,
                             ssl_.context_get_cert_store(shared_.get())) == 1;

  ++loads_;
  if (ssl_.context_up_ref(context) == 1) loaded_ = {context, ssl_.context_free};
  return true;
}

// Newer versions of libcurl fill the store only during the handshake.
void TrustStore::on_verified() {
  if (!loaded_) return;
  const std::lock_guard lock(parsed_stores().mutex);
  parsed_stores().contexts.put(key_, std::exchange(loaded_, nullptr));
}

}  // namespace p2p::origin
