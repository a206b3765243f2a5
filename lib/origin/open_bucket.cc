#include "origin/azure.h"
#include "origin/google.h"
#include "origin/s3_bucket.h"

namespace p2p::origin {

Result<std::shared_ptr<Bucket>> open_bucket(const BucketUrl& url, Caller caller) {
  if (!caller.endpoint.empty() || url.store != Store::kS3)
    P2P_SET(caller.endpoint, normalize_endpoint(caller.endpoint, "the store's endpoint"));
  if (url.store == Store::kS3) return open_s3_bucket(url, std::move(caller));
  return url.store == Store::kGoogle ? open_google_bucket(url, caller)
                                     : open_azure_container(url, caller);
}

}  // namespace p2p::origin
