# shellcheck shell=sh
# Deletes the versions of models that are neither current nor mounted. The arguments are the names of the chart's models.
trap 'exit 0' TERM

# Counts the passes in a row in which $1 was unused. Succeeds from pass $2 on.
stays_unused() {
  passes=$(($(cat "$STATE/last/$1" 2>/dev/null) + 1))
  echo $passes >"$STATE/next/$1" && [ $passes -ge "$2" ]
}

collect() {
  flock 9 && mkdir -p "$STATE/next" || return
  for model in *; do
    [ -L "$model" ] || continue
    flock --nonblock ".sources/$model" true || continue
    # Without its pod, a listed model stays for a day: the pod may be broken, or the node no longer selected.
    case " $* " in *" $model "*) patience=2880 ;; *) patience=1 ;; esac
    stays_unused "$model" $patience && rm -f "$model" ".sources/$model"
  done
  for version in .versions/*; do
    id=${version#*/}
    if [ ! -d "$version" ] || readlink ./* | grep -qxF "$version" || grep -qsF "/$version" /proc/[0-9]*/mountinfo; then continue; fi
    stays_unused "$id" 2 || continue # a kubelet may just have resolved the symlink
    listed=$(p2p list --json) || continue
    if [ -e ".pins/$id" ] && printf '%s' "$listed" | grep -qF "$id"; then p2p unpin "$id" --quiet || continue; fi
    rm -f ".pins/$id" && mv -T "$version" ".old-$id" && echo "deleted version $id"
  done
  rm -rf .old-* "${STATE:?}/last"
  mv "$STATE/next" "$STATE/last"
}

while :; do
  if cd "$CLAIMS" 2>/dev/null; then collect "$@" 9>>.lock; fi
  sleep 30 &
  wait $!
done
