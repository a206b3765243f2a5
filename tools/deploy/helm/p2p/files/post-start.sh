# shellcheck shell=sh
# Undoes the preStop hook's drain once the node is back in service: the DaemonSet also replaces a pod on a node that is still leaving.
# The loop runs in the background, because a postStart hook blocks the container's probes, and kills the container if it fails.
# shellcheck disable=SC2154
while [ -e "$marker" ]; do
  if is_draining=$(draining); then
    [ -n "$is_draining" ] || break # the marker stays for a later version
    [ "$(node_state)" = staying ] && p2p drain --undo && rm -f "$marker" && break
  fi
  sleep 10
done </dev/null >/dev/null 2>&1 &
