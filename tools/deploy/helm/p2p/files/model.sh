# shellcheck shell=sh
# Keeps $CLAIMS/$MODEL pointing to a complete version of $P2P_LINK, made of hard links to the store. The kubelet resolves that symlink when
# it starts a pod, so a later switch changes nothing in running pods. The arguments are flags of `p2p fetch`.
trap 'exit 0' TERM
until mkdir -p "$CLAIMS/.versions" "$CLAIMS/.pins" "$CLAIMS/.sources"; do sleep 2; done # the agent's pod sets the owner
cd "$CLAIMS" || exit
exec 8>>".sources/$MODEL" && flock --shared 8 # tells the collector that the model is wanted
wanted=$(printf '%s\n' "$P2P_LINK" "$@" | sha256sum)

update() {
  events=$(p2p fetch --store-only --json --quiet "$@" | tail -n 1)
  id=$(printf '%s' "$events" | jq -r 'select(.event == "done") | .id') && [ -n "$id" ] && flock 9 || return
  if [ ! -d ".versions/$id" ]; then
    output=.new/model/ # a single file gets a folder around it
    rm -rf .new && mkdir -p $output || return
    if [ "$(printf '%s' "$events" | jq .folder)" = true ]; then rmdir $output && output=.new/model; fi
    p2p fetch "$id" --output $output --copy link --quiet && mv .new/model ".versions/$id" && sync .versions || return
  fi
  # A pin of the operator is not the collector's to remove.
  p2p list --json | jq -es --arg id "$id" 'any(.id == $id and .pinned)' >/dev/null || { touch ".pins/$id" && p2p pin "$id" --quiet; } || return
  if [ "$(readlink "$MODEL")" != ".versions/$id" ]; then
    ln -sfn ".versions/$id" .link && mv -T .link "$MODEL" && sync . && echo "new pods get version $id" || return
  fi
  echo "$wanted" >".sources/$MODEL"
}

report() { [ "$(cat ".sources/$MODEL")" = "$wanted" ] && [ -d "$MODEL" ] && touch "$READY"; }

report # while the origin is down, the last version will do
while :; do
  update "$@" 9>>.lock &
  wait $!
  if report; then sleep "$REFRESH" 8>&- & else sleep 10 8>&- & fi
  wait $!
done
