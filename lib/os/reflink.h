#pragma once

#include <sys/ioctl.h>

namespace p2p {

// Makes the file `to` a clone of `from`. Returns false and sets errno as ioctl_ficlone(2) does.
inline bool reflink(int from, int to) {
  // FICLONE. <linux/fs.h> would conflict with <sys/mount.h> of some glibc versions.
  constexpr auto kClone = _IOW(0x94, 9, int);
  return ioctl(to, kClone, from) == 0;
}

}  // namespace p2p
