# shellcheck shell=sh
# Keeps containerd configured for the mirror, and writes "ok" or the problem to $REPORT. The arguments are flags of `p2p images setup`.
# The setup is repeated because k3s and configuration management rewrite these files. Stopping this script undoes nothing.
trap 'exit 0' TERM
restarted='' rolled_back='' status=starting
echo "$status" >"$REPORT"

on_node() { nsenter --target 1 --mount --pid -- "$@"; }

# Restarts at most once, so that a tool that reverts config.toml cannot cause a restart loop.
restart_containerd() {
  [ "$RESTART" = true ] && [ -z "$restarted" ] && on_node systemctl is-active --quiet containerd || return 1
  restarted=1
  echo "restarting containerd, which reads config.toml only when it starts; running containers are not affected"
  on_node systemctl restart containerd && return 0
  rolled_back=1
  p2p images setup "$@" --undo
  on_node systemctl restart containerd
}

check() {
  problem="containerd did not start with the new config.toml, which was rolled back; see journalctl -u containerd on the node"
  [ -z "$rolled_back" ] || return
  problem="the node has no ${EXPECTED#/host}; set containerd.distribution, containerd.configFile or containerd.hostsDir"
  [ -e "$EXPECTED" ] || return
  problem="p2p images setup failed; see this pod's log"
  result=$(p2p images setup "$@" --prune --best-effort --json --quiet) || return
  printf '%s' "$result" | jq -r '.changes[]? | "\(.action) \(.path | ltrimstr("/host"))"' || return
  problem=$(printf '%s' "$result" | jq -r '[.error // empty, .runtimes[]?.skipped[]?] | join("; ")')
  if [ "$(printf '%s' "$result" | jq .restart_needed)" = true ]; then
    problem="containerd has to read its new config.toml; run systemctl restart containerd on the node"
    restart_containerd "$@" && check "$@"
    return
  fi
  [ -z "$problem" ] || return
  problem="the agent of this node does not respond; see its pod"
  host=$NODE_ADDRESS
  case $host in *:*) host="[$host]" ;; esac
  metrics=$(curl -fs --max-time 5 --noproxy '*' "http://$host:$METRICS_PORT/metrics") || return
  # Not after the next check: the trackers and the cluster's DNS may be waiting for this node.
  problem="cannot remove the taint $STARTUP_TAINT from this node; see this pod's log"
  [ -z "$STARTUP_TAINT" ] || { remove_taint && STARTUP_TAINT=''; } || return
  problem="the agent of this node reaches no tracker, so it shares nothing; run p2p status in its pod"
  printf '%s' "$metrics" | grep -q '^p2p_agent_tracker_up.* 1$' && problem=''
}

while :; do
  check "$@"
  [ "${problem:-ok}" = "$status" ] || echo "${problem:-ok}"
  status=${problem:-ok}
  echo "$status" >"$REPORT.new" && mv "$REPORT.new" "$REPORT"
  if [ "$status" = ok ]; then sleep 30 & else sleep 5 & fi
  wait $!
done
