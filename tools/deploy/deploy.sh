#!/usr/bin/env bash
# Installs p2p on many hosts and deploys releases to them over ssh, without Ansible. See docs/installation.md and docs/deploy.md.
#
#   deploy.sh HOSTS install [--package DEB-OR-RPM]... [--key FILE] [--agent AGENT.toml] [--tracker TRACKER.toml] [--images ADDR:PORT]
#   deploy.sh HOSTS release FOLDER LINK-PATH-OR-ID [--keep N] [--private MODE] [--shared PATH]... [--before COMMAND] [--then COMMAND] [-- FETCH-FLAG...]
#   deploy.sh HOSTS rollback FOLDER BAD [--shared PATH]... [--before COMMAND] [--then COMMAND]     BAD: its link, id or path
#   deploy.sh HOSTS status FOLDER
#   deploy.sh HOSTS follow FOLDER NAME-LINK [--keep N] [--shared PATH]... [--before COMMAND] [--then COMMAND] [-- FOLLOW-FLAG...]
#
# HOSTS is a file with one ssh destination per line (web-1, deploy@web-2); '#' starts a comment. The login must be root or have
# passwordless sudo. A PATH is seeded by this host's agent, which keeps seeding it. Without an agent, `p2p seed` runs until all
# hosts are done, configured by P2P_TRACKER, P2P_CLUSTER_KEY and so on. The link is printed first: release it again for hosts
# that were down. `-` reads a link from stdin.
#
# ID is a release that the hosts have kept, and BAD is the release to roll back. For both, the short id from a summary is enough
# (8 or more digits). An existing path takes precedence over an id. For `follow`, see docs/names.md.
# --shared, --before and --then are the flags of `p2p deploy` and `p2p follow`. So are --unshare PATH and, for `release`, --overwrite.
# A release with files that other users cannot read is refused, unless --private says to `keep` them private or to `open` them.
# --package may be given twice, with a .deb and an .rpm: each host installs its own format.
# --images points the hosts' container runtimes at the agent's registry mirror (`images` in AGENT.toml).
#
# Prints one line per host. Commands are idempotent: to retry failed hosts, run the command again. Exit code 0: all hosts
# succeeded; 1: some failed, and the last line lists them; 2: usage error, or no host has the release to roll back.
# The hosts' warnings and errors go to stderr. With --before or --then, so do all their messages and the output of these hooks.
#
# Environment: P2P_SSH, the ssh command (ssh -o BatchMode=yes -o ConnectTimeout=10);
#              P2P_PARALLEL, the number of hosts to work on at once (50).
set -euo pipefail

HERE=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")

die() {
  # A message may quote a link, a key or a URL with a password.
  printf 'deploy: %s\n' "$*" | LC_ALL=C sed -E "s/#[[:alnum:]_-]{12,}/#[redacted]/g
    s/(^|[' ])[[:alnum:]_-]{43}($|['[:space:]])/\\1[redacted]\\2/g
    s,(://[^/: ]*:)[^ ]*@,\\1[redacted]@,g" >&2
  exit 2
}
usage() {
  sed -n '4,8s/^#   */  /p' "$HERE/deploy.sh" >&2
  die "$*"
}

# quoted WORD...: as a shell of whatever kind reads them again
quoted() {
  local word
  for word in "$@"; do printf " '%s'" "${word//\'/\'\\\'\'}"; done
}

# has_hook WORD...
has_hook() {
  local word
  for word in "$@"; do
    case ${word%%=*} in --before | --then) return 0 ;; esac
  done
  return 1
}

# show_stderr HOST FILE [PATTERN]: prints the matching lines, or all. Link secrets are redacted, since a hook may print a link.
# grep terminates the last line, and writes line by line so that the output of several hosts does not mix.
show_stderr() {
  LC_ALL=C sed -nE "s,([pP]2[pP]://[^#[:space:]]*#)[[:alnum:]_-]+,\\1[redacted],g; /${3:-^}/s/^/$1: /p" "$2" |
    LC_ALL=C grep -a --line-buffered '' >&2 || true
}

# one_host WORK WORD... HOST: the bundle goes there, its script runs as root, and what it told comes back. Link and key travel
# within the bundle, so that no list of processes shows them.
one_host() {
  local work=$1 host=${*: -1} words=("${@:2:$#-2}") ssh status=0 shown='^p2p [0-9:.]* warning: '
  if has_hook "${words[@]}"; then shown=; fi # hooks write to p2p's stderr
  read -ra ssh <<<"${P2P_SSH:-ssh -o BatchMode=yes -o ConnectTimeout=10}"
  # What is single-quoted is for the host to expand.
  # shellcheck disable=SC2016
  "${ssh[@]}" "$host" 'root=; [ "$(id -u)" = 0 ] || root="sudo -n"
    d=$(mktemp -d) && tar -C "$d" --no-same-owner --no-same-permissions -xf - && $root sh "$d/script.sh"'"$(quoted "${words[@]}")"' <"$d/stdin"
    e=$?; rm -f "${d:?}"/*; rmdir "$d"; exit $e' <"$work/bundle.tar" >"$work/told/$host" 2>"$work/said/$host" || status=$?
  if ((status == 0)) && [[ -s $work/told/$host ]]; then
    show_stderr "$host" "$work/said/$host" "$shown"
    sed "/^unknown /d; s/^/$host: /" "$work/told/$host" # a line, so that lines of several hosts do not mix
    tail -n 1 "$work/told/$host" | sed -E 's/([0-9a-f]{12})[0-9a-f]{52}/\1/' >"$work/done/$host"
  else
    show_stderr "$host" "$work/said/$host"
    echo "$host: failed (exit code $status)"
  fi
}

# all_hosts WORD...: the script of the bundle with these arguments on all hosts, some at once; then the sum of them.
all_hosts() {
  local host failed=()
  (cd "$WORK/bundle" && tar -cf "$WORK/bundle.tar" -- *) # not the folder itself, whose owner and mode would go with it
  printf '%s\0' "${HOSTS[@]}" |
    xargs -0 -n 1 -P "$PARALLEL" "$HERE/deploy.sh" internal-one-host "$WORK" "$@" || true # told by what is done
  find "$WORK/done" -type f -exec cat '{}' + | sort | uniq -c | while read -r count what; do
    echo "$what: $count of ${#HOSTS[@]}"
  done
  for host in "${HOSTS[@]}"; do
    [[ -s $WORK/done/$host ]] || failed+=("$host")
  done
  ((${#failed[@]})) || return 0
  echo "failed: ${#failed[@]} of ${#HOSTS[@]}: ${failed[*]}"
  return 1
}

# link_of PATH PRIVATE: seeds it, and prints its link. An agent goes on by itself; else this does, until all are done.
link_of() {
  local link
  : >"$WORK/link"
  p2p seed --private "$2" "$1" </dev/null >"$WORK/link" 2>"$WORK/seed.log" &
  echo $! >"$WORK/seed.pid"
  # The first line comes when all of it is hashed.
  while kill -0 "$(<"$WORK/seed.pid")" 2>/dev/null && [[ ! -s $WORK/link ]]; do sleep 0.1; done
  read -r link <"$WORK/link" || {
    cat "$WORK/seed.log" >&2
    return 1
  }
  echo "$link"
}

# ids_of PATH: the ids that its release may have, separated by commas: with its private files kept, and opened.
ids_of() {
  {
    p2p inspect --json --private keep "$1" || return 1
    p2p inspect --json --private open "$1" 2>/dev/null || true # an archive cannot be opened
  } | grep -oE '"content":"[0-9a-f]{64}"' | cut -d '"' -f 4 | paste -sd ,
}

# private_of WORD...: the value of --private
private_of() {
  local mode=refuse
  while (($# >= 2)) && [[ $1 != -- ]]; do
    if [[ $1 == --private ]]; then mode=$2; fi
    if [[ $1 == --overwrite ]]; then shift; else shift 2; fi
  done
  echo "$mode"
}

# bundle SCRIPT [LINE]: what the hosts are to run, and what it is to read
bundle() {
  cp "$HERE/$1" "$WORK/bundle/script.sh"
  printf '%s\n' "${2:-}" >"$WORK/bundle/stdin"
}

# add_package FILE: the format is taken from the first bytes, since the file may have any name.
add_package() {
  local format
  case $(head -c 4 "$1" | od -An -tx1) in
    ' 21 3c 61 72') format=deb ;;
    ' ed ab ee db') format=rpm ;;
    *) die "'$1' is not a .deb or .rpm package; build one with ./dev package" ;;
  esac
  [[ ! -e $WORK/bundle/p2p.$format ]] || die "--package names two .$format files; use one hosts file for each architecture"
  cp "$1" "$WORK/bundle/p2p.$format"
}

# add_configuration SERVICE FILE: a removed name would keep the service from starting after the upgrade.
add_configuration() {
  local pair
  for pair in lanes:threads patience:stall-timeout; do
    if grep -qiE "^[[:space:]]*([a-z]+\.)?\"?${pair%:*}\"?[[:space:]]*=" "$2"; then
      die "'$2' has the key ${pair%:*}, which p2p no longer accepts; rename it to ${pair#*:}"
    fi
  done
  cp "$2" "$WORK/bundle/$1.toml"
}

install() {
  bundle install.sh
  while (($#)); do
    (($# >= 2)) || usage "$1 needs a $([[ $1 == --images ]] && echo 'value' || echo file)"
    [[ $1 == --images || -r $2 ]] || die "cannot read the file '$2'"
    case $1 in
      --package) add_package "$2" ;;
      --key) cp "$2" "$WORK/bundle/cluster.key" ;;
      --agent | --tracker) add_configuration "${1#--}" "$2" ;;
      --images) printf '%s\n' "$2" >"$WORK/bundle/images" ;;
      *) usage "install: unknown flag '$1'" ;;
    esac
    shift 2
  done
  all_hosts
}

# release and rollback FOLDER VERSION ...
on_versions() {
  local command=$1 folder=${2:-} version=${3:-} link private names
  private=$(private_of "${@:4}")
  [[ $private =~ ^(keep|open|refuse)$ ]] || usage "--private takes keep or open"
  [[ -n $folder && -n $version ]] || usage "$command: a folder on the hosts and a link, path or id are required"
  if [[ $version == - ]]; then
    read -r link || die 'no link on stdin'
  elif [[ -e $version ]]; then
    if [[ $command == rollback ]]; then
      link=$(ids_of "$version") || die "cannot inspect '$version' (see above)"
    else
      # Usually the result of a failed build. For a file, ls prints its name.
      if names=$(ls -A -- "$version") && [[ -z $names ]]; then
        die "'$version' is empty; refusing to deploy an empty release. Check that the build has succeeded, and pass its folder"
      fi
      link=$(link_of "$version" "$private") || die "cannot seed '$version' (see above)"
      echo "link: $link"
    fi
  elif [[ $version == *[pP]2[pP]://* || $version =~ ^[0-9a-f]{8,64}$ ]]; then
    link=$version
  else
    die "'$version' is neither a link nor an existing path, nor an id of 8 or more digits"
  fi
  bundle release.sh "$link"
  all_hosts "$folder" "$command" - --private "$private" "${@:4}"
  if [[ $command == rollback ]] && (($(grep -rl '^unknown ' "$WORK/told" | wc -l) == ${#HOSTS[@]})); then
    [[ ! -e $version ]] || link="with today's content of '$version'"
    die "no host has a release $link, so nothing was rolled back; take the id from \`deploy.sh HOSTS status $folder\`"
  fi
}

status() {
  [[ -n ${1:-} ]] || usage 'status: a folder on the hosts is required'
  bundle release.sh
  all_hosts "$1" status
}

follow() {
  local link=${2:-}
  [[ -n ${1:-} && -n $link ]] || usage 'follow: a folder on the hosts and the link of a name are required'
  if [[ $link == - ]]; then link=$(cat); fi
  [[ $link == *p2p://*@* ]] || die "'$link' is not the link of a name; \`p2p publish\` prints that link"
  bundle follow.sh "$link"
  all_hosts "$1" follow - "${@:3}"
}

PARALLEL=${P2P_PARALLEL:-50}
[[ $PARALLEL =~ ^[1-9][0-9]{0,3}$ ]] || die "P2P_PARALLEL must be a number from 1 to 9999, not '$PARALLEL'"

if [[ ${1:-} == internal-one-host ]]; then
  shift
  one_host "$@"
  exit
fi

(($# >= 2)) || usage 'a hosts file and a command are required'
[[ -r $1 ]] || die "cannot read the hosts file '$1'"

# text_of_hosts FILE: in an encoding that keeps the letters of ASCII. Editors mark UTF-16 at the beginning, or its first letter tells.
text_of_hosts() {
  case $(head -c 2 "$1" | od -An -tx1) in
    ' ff fe' | ' fe ff') iconv -f UTF-16 -t UTF-8 "$1" ;;
    ' '[!0]?' 00' | ' '0[!0]' 00') iconv -f UTF-16LE -t UTF-8 "$1" ;;
    ' 00 '*) iconv -f UTF-16BE -t UTF-8 "$1" ;;
    *) cat "$1" ;;
  esac
}

# read_hosts FILE: sets HOSTS. By bytes, since a comment may be in any encoding. Quotes and a last comma or semicolon come from
# spreadsheets.
read_hosts() {
  local -x LC_ALL=C
  local text host number=0
  text=$(text_of_hosts "$1" 2>/dev/null) || die "'$1' is in UTF-16: save it as UTF-8"
  [[ $text == *$'\n'* ]] || text=${text//$'\r'/$'\n'}
  while IFS= read -r host; do
    number=$((number + 1))
    [[ -n $host ]] || continue
    # It becomes a word of ssh's command line and the name of a file.
    [[ $host =~ ^[A-Za-z0-9_][A-Za-z0-9_.:@-]*$ ]] || die "'$1', line $number: '$host' is not a host name; write one host per line"
    HOSTS+=("$host")
  done < <(sed -e '1s/^\xef\xbb\xbf//' -e 's/#.*//' -e 's/\xc2\xa0/ /g' -e 's/\xe2\x80[\x98-\x9f]/"/g' \
    -e "s/^[[:space:]\"']*//" -e "s/[[:space:]\"',;]*\$//" <<<"$text")
  ((${#HOSTS[@]})) || die "'$1' lists no hosts"
  mapfile -t HOSTS < <(printf '%s\n' "${HOSTS[@]}" | sort -u)
}

HOSTS=()
read_hosts "$1"

umask 077
WORK=$(mktemp -d)
clean_up() {
  if [[ -e $WORK/seed.pid ]]; then kill "$(<"$WORK/seed.pid")" 2>/dev/null || true; fi
  # rm would descend into a bind mount. The random name finds any in the mount table.
  grep -qsF "/${WORK##*/}" /proc/self/mountinfo || rm -rf "$WORK"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
mkdir "$WORK/bundle" "$WORK/told" "$WORK/said" "$WORK/done"

command=$2
shift 2
case $command in
  install) install "$@" ;;
  release | rollback) on_versions "$command" "$@" ;;
  status) status "$@" ;;
  follow) follow "$@" ;;
  *) usage "unknown command '$command'" ;;
esac
