#!/bin/sh
# Runs on a host: installs a release in FOLDER/releases/ID and points FOLDER/current at it. A wrapper around `p2p deploy`, which
# the Ansible role and deploy.sh run over ssh.
#
#   release.sh FOLDER release LINK [--keep N] [--private MODE] [--shared PATH]... [--before COMMAND] [--then COMMAND] [-- FETCH-FLAG...]
#   release.sh FOLDER rollback BAD [--shared PATH]... [--before COMMAND] [--then COMMAND]    does nothing unless BAD is current
#   release.sh FOLDER status
#   release.sh FOLDER serve LINK [-- SEED-FLAG...]     seeds that release while the caller runs, unless the host has an agent
#
#   LINK, BAD: `-` reads it from stdin, which keeps it out of the process list. N: how many releases to keep, including the
#   current one; 3 by default. BAD: a link, an id, or at least its first 8 digits. `release` also takes such an id in place of
#   LINK, if the host has kept that release. The flags are those of `p2p deploy`, and so are --unshare PATH and --overwrite.
#   BAD may also be several whole ids, separated by commas, of which the current one counts.
#
# The last line of stdout is "released ID", "rolled back to ID", "unchanged ID" or, for status, "current ID". Exit codes are those
# of `p2p fetch`. Before that line, a rollback prints "unknown BAD" if BAD is one or more ids and the host has no such release.
set -eu

die() {
  printf 'release: %s: %s\n' "$(uname -n)" "$2" >&2
  exit "$1"
}
usage() { die 2 "$1; usage: release.sh FOLDER release LINK [--keep N] [--then COMMAND] [-- FETCH-FLAG...] | rollback BAD | status"; }

is_short_id() {
  case $1 in *[!0-9a-f]*) return 1 ;; esac
  [ ${#1} -ge 8 ] && [ ${#1} -lt 64 ]
}

is_id_list() {
  case $1 in *[!0-9a-f,]*) return 1 ;; *,*) return 0 ;; *) return 1 ;; esac
}

# A release that was rolled back stays in the folder until the next deployment, so a repeated rollback still finds it.
is_unknown_id() {
  case $link in '' | *[!0-9a-f,]*) return 1 ;; esac
  for id in $(printf '%s' "$link" | tr , ' '); do
    set -- "$folder/releases/$id"*
    [ ! -e "$1" ] || return 1
  done
}

# Expands the short id in $link, or picks one of its ids. p2p rejects a short id that this host does not know, but for a rollback that only means "unchanged".
expand_bad_id() {
  current=$(readlink "$folder/current") || true
  current=${current%/}
  current=${current##*/}
  if [ "${current#"$link"}" != "$current" ] || printf '%s\n' "$link" | tr , '\n' | grep -qxF -e "${current:-none}"; then
    link=$current
  elif is_id_list "$link"; then
    link=${link%%,*}
  else
    link=$(printf '%-64s' "$link" | tr ' ' 0) # a full id that is not current either
  fi
}

[ $# -ge 2 ] || usage "a folder and an action are required"
folder=$1 action=$2 link='' keep=3 private='' command='' before=''
shift 2
case $folder in
  /*) ;;
  *) usage "the folder's path must be absolute" ;;
esac
case $action in
  release | rollback | serve)
    [ $# -ge 1 ] || usage "$action needs a link"
    link=$1
    shift
    if [ "$link" = - ]; then read -r link || [ -n "$link" ] || die 3 "no link on stdin"; fi
    ;;
  status) ;;
  *) usage "unknown action" ;;
esac
unread=$# # each flag that p2p takes as it is moves behind the unread arguments
while [ "$unread" -gt 0 ] && [ "$1" != -- ]; do
  case $1 in
    --keep) keep=${2:-} ;;
    --then) command=${2:-} ;;
    --before) before=${2:-} ;;
    # Only a seeder can open private files, so a link that has some is refused.
    --private) if [ "${2:-}" = keep ]; then private=keep; else private=refuse; fi ;;
    --shared | --unshare) [ "$action" = serve ] || set -- "$@" "$1=${2:-}" ;;
    --overwrite)
      [ "$action" = serve ] || set -- "$@" "$1"
      shift
      unread=$((unread - 1))
      continue
      ;;
    *) usage "only --keep, --private, --shared, --unshare, --overwrite, --before and --then may come before --" ;; # $1 may be a secret
  esac
  [ "$unread" -ge 2 ] || usage "$1 needs a value"
  shift 2
  unread=$((unread - 2))
done
[ "$unread" = 0 ] || shift
for flag; do # as a flag of fetch, --json adds the totals, and leaves the last line as it is
  shift
  case $flag in
    --json) export P2P_FETCH_JSON=true ;;
    --json=*) export P2P_FETCH_JSON="${flag#*=}" ;;
    --private | --private=*) private='' && set -- "$@" "$flag" ;; # p2p takes it only once
    *) set -- "$@" "$flag" ;;
  esac
done
[ "$action" = release ] || private='' # p2p would warn that it has no effect
case $keep in
  '' | *[!0-9]* | 0*) usage "--keep takes a positive number" ;;
esac

p2p=$(command -v p2p) || die 1 "p2p is not installed"
case $("$p2p" --version) in
  'p2p 0.'[1-8].*) die 1 "$p2p is a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first, with its scripts, and only then to a later version" ;;
esac
if [ "$action" = rollback ] && is_unknown_id; then echo "unknown $link"; fi
if [ "$action" = rollback ] && { is_short_id "$link" || is_id_list "$link"; }; then expand_bad_id; fi

case $action in
  status) exec "$p2p" deploy "$folder" status ;;
  serve)
    path=$(printf '%s\n' "$link" | "$p2p" deploy "$folder" path -)
    if [ -z "${P2P_NO_AGENT:-}" ] && { "$p2p" status || systemctl -q is-enabled p2p-agent; } >/dev/null 2>&1; then exit 0; fi
    unset P2P_LISTEN P2P_GOSSIP # the next fetch needs these ports
    exec >/dev/null             # seed prints the link
    set -- "$p2p" --quiet seed "$path" --link - "$@"
    if setpriv --help 2>/dev/null | grep -q pdeathsig; then set -- setpriv --pdeathsig TERM "$@"; fi
    ;;
  *)
    set -- "$p2p" deploy "$folder" "$action" - --keep "$keep" ${private:+"--private=$private"} \
      ${before:+"--before=$before"} ${command:+"--then=$command"} "$@"
    ;;
esac
exec "$@" <<END
$link
END
