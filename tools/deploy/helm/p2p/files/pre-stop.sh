# shellcheck shell=sh
# Moves the replicas to other nodes if this one is going away. A failure becomes an event of the pod, which stops all the same.
was_draining=$(draining) && [ -n "$was_draining" ] || exit 0
state=$(node_state) || exit 1
[ "$state" = leaving ] || exit 0
# shellcheck disable=SC2154
[ "$was_draining" = 1 ] || { mkdir -p "$XDG_STATE_HOME" && touch "$marker"; }
exec p2p drain --quiet --timeout "${DRAIN_TIMEOUT}s"
