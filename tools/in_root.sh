#!/bin/bash
# in_root.sh ROOT COMMAND...: runs the command in the checkout, with the folder ROOT as its root file system. See `./dev in-debian`.
#
# The checkout keeps its path, and its build/ is ROOT/build. All mounts are private to a namespace and end with the command.
set -euo pipefail
[[ $1 == --inside ]] || exec unshare --mount --propagation private "$0" --inside "$@"
root=$2
shift 2

# share FOLDER [TARGET]
share() {
  mkdir -p "$root${2:-$1}"
  mount --bind "$1" "$root${2:-$1}"
}

mount --bind "$root" "$root"
for folder in /dev /proc /sys; do mount --rbind "$folder" "$root$folder"; done
mount -t tmpfs -o mode=755 tmpfs "$root/run"
cp --remove-destination /etc/resolv.conf /etc/hosts "$root/etc/"
share "$PWD"
mkdir -p "$root/build"
share "$root/build" "$PWD/build"
# A git worktree keeps its history elsewhere.
if history=$(git rev-parse --path-format=absolute --git-common-dir 2>/dev/null); then share "$history"; fi
released=$(realpath -m "${P2P_RELEASED:-../shared/release}")
[[ -d $released ]] || released=$PWD/build/released
if [[ -d $released ]]; then share "$released"; fi

# After chroot instead of pivot_root, tests could not create user namespaces.
checkout=$PWD
cd "$root"
pivot_root . mnt
hash -r
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
umount --lazy /mnt
cd "$checkout"
exec env -i PATH="$PATH" HOME=/root LANG=C.UTF-8 TERM="${TERM:-dumb}" P2P_RELEASED="$released" "$@"
