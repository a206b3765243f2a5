// Amazon S3 and compatible services. A bucket learns its region and the server's time from
// rejections.
#pragma once

#include "origin/bucket.h"

namespace p2p::origin {

// Servers accept a clock that is off by 5 to 15 minutes.
inline constexpr std::int64_t kMaxClockSkewSeconds = 240;

Result<std::shared_ptr<Bucket>> open_s3_bucket(const BucketUrl& url, Caller caller);

}  // namespace p2p::origin
