#!/bin/bash
# Boots one node of the Kubernetes lab in the current network namespace. See kube_cluster.py, which prepares FOLDER.
#
#   kube_node.sh FOLDER NAME CGROUP...
#
# A kubelet sets global sysctls and manages cgroups. This node gets private copies of those sysctls, and sees only its own cgroups.
# The machine's root file system is read-only here; /etc and /var are in FOLDER, which is the node's disk, and survive a reboot of the node.
set -euo pipefail
folder=$1 name=$2
shift 2

if (($$ != 1)); then
  for cgroup; do echo $$ >"$cgroup/cgroup.procs"; done
  exec unshare --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc --propagation private "$0" "$folder" "$name" "$@"
fi

# bind SOURCE TARGET ro|rw
bind() {
  mount --bind "$1" "$2"
  mount -o "remount,bind,$3" "$2"
}

hostname "$name"
bind "$folder" "$folder" rw
cd "$folder"
mount -t tmpfs -o mode=755 tmpfs /run
bind var /var rw
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$folder/etc,workdir=$folder/work" /etc
bind sbin /usr/local/sbin ro
mount -o remount,bind,ro /

bind /proc/sys /proc/sys ro
bind /proc/sys/net /proc/sys/net rw
for setting in kernel/keys/root_max{bytes,keys} kernel/panic{,_on_oops} vm/{overcommit_memory,panic_on_oom}; do
  copy=/run/sysctl-${setting##*/}
  cat "/proc/sys/$setting" >"$copy"
  bind "$copy" "/proc/sys/$setting" rw
done
mount --bind /dev/null /dev/kmsg

umount --lazy /sys
mount -t sysfs sysfs /sys
mount -o remount,bind,ro /sys
hierarchies=$(awk -F: '$2 != "" && $2 !~ /^name=/ {print $2}' /proc/self/cgroup)
if [[ $hierarchies ]]; then
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for controllers in $hierarchies; do
    mkdir "/sys/fs/cgroup/$controllers"
    mount -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/$controllers"
  done
else # In cgroup v2, only a cgroup without processes can pass controllers on.
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mkdir /sys/fs/cgroup/init
  while read -r pid; do echo "$pid" >/sys/fs/cgroup/init/cgroup.procs 2>/dev/null || true; done </sys/fs/cgroup/cgroup.procs
  echo '+cpu +cpuset +memory +pids' >/sys/fs/cgroup/cgroup.subtree_control
fi
mount --make-rshared / # with this node's pods only, since all mounts were made private above

if [[ ! -e installed ]]; then
  rm -rf /etc/containerd /etc/cni
  cp -r --remove-destination first-boot/. /etc
  touch installed
fi
ip link delete cni0 2>/dev/null || true # of the previous boot
echo 1 >/proc/sys/net/ipv4/ip_forward
echo 1 >/proc/sys/net/ipv6/conf/all/forwarding || true
export TMPDIR=/var/tmp HOME=/var/tmp

while :; do
  containerd &
  echo $! >/run/containerd.pid
  wait $! || sleep 1
done &
until [[ -S /run/containerd/containerd.sock ]]; do sleep 0.2; done
kube-proxy --config kube-proxy.json &
# With any minimum age, the collector would spare an image in the round that first sees it. In kubelet.json, 0 means the default.
kubelet --config kubelet.json --kubeconfig "$KUBECONFIG" --node-ip "$NODE_IP" --minimum-image-ttl-duration 0 &
wait
