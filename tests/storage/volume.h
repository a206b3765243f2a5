// A file system of its own, for what happens at a mount point.
#pragma once

#include <sys/mount.h>

#include <filesystem>

namespace p2p::test {

// Mounted for as long as this lives; tests that need it say so where they may not mount.
class Volume {
 public:
  explicit Volume(std::filesystem::path path) : path_(std::move(path)) {
    std::filesystem::create_directories(path_);
    mounted_ = ::mount("volume", path_.c_str(), "tmpfs", 0, "size=16m") == 0;
  }
  ~Volume() {
    if (mounted_) umount2(path_.c_str(), MNT_DETACH);
  }
  explicit operator bool() const { return mounted_; }

 private:
  std::filesystem::path path_;
  bool mounted_;
};

}  // namespace p2p::test
