# shellcheck shell=sh
# Exists while a drain is the preStop hook's. A drain that an operator has started is not undone.
# shellcheck disable=SC2034
marker=$XDG_STATE_HOME/drained-by-hook

# Prints "leaving" or "staying". Fails if the node cannot be read.
node_state() {
  node=$(api "/api/v1/nodes/$NODE_NAME" 2>&1) || case $node in
    *"error: 404"*) echo leaving && return ;;
    *) echo "cannot read the node $NODE_NAME: $node" >&2 && return 1 ;;
  esac
  printf '%s' "$node" | jq -er 'if .spec.unschedulable or .metadata.deletionTimestamp
    or any(.spec.taints[]?.key; IN("ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"))
    or any(.status.conditions[]?; .type == "Ready" and ("\(.reason) \(.message)" | contains("node is shutting down")))
    then "leaving" else "staying" end'
}

# Prints 1 if the agent is draining, 0 if not, and nothing if it cannot drain, as in version 0.2. Fails if it does not respond.
draining() {
  host=$NODE_ADDRESS
  case $host in *:*) host="[$host]" ;; esac
  metrics=$(curl -fs --max-time 5 --noproxy '*' "http://$host:$METRICS_PORT/metrics") || return
  printf '%s' "$metrics" | jq -Rr 'select(startswith("p2p_agent_draining ")) | split(" ")[1]'
}
