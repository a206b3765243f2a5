# shellcheck shell=sh
# Removes $STARTUP_TAINT from this node. The patch fails if the node has changed since it was read.
remove_taint() {
  node=$(api "/api/v1/nodes/$NODE_NAME") || return
  patch=$(printf '%s' "$node" | jq -c 'select(any(.spec.taints[]?; .key == env.STARTUP_TAINT))
    | {metadata: {resourceVersion: .metadata.resourceVersion}, spec: {taints: [.spec.taints[] | select(.key != env.STARTUP_TAINT)]}}') || return
  [ -z "$patch" ] || api "/api/v1/nodes/$NODE_NAME" -X PATCH -H 'Content-Type: application/merge-patch+json' -d "$patch" >/dev/null
}
