#!/bin/sh
# Runs on a host with systemd: installs and starts the service follow-NAME, which follows a name. Ansible's follow.yml and
# deploy.sh run it over ssh.
#
#   follow.sh FOLDER follow LINK [--shared PATH]... [--before COMMAND] [--then COMMAND] [--keep N] [-- FOLLOW-FLAG...]
#
#   LINK: the name's link; `-` reads it from stdin. The flags are those of `p2p follow`, such as --unshare PATH. The follower uses
#   the host's agent if there is one, and otherwise the cluster key in /etc/p2p/cluster.key, if that exists.
#
# The script is idempotent. `systemctl disable --now follow-NAME` stops following, and keeps the folder.
#
# The last line of stdout is "follows NAME" or "unchanged NAME". Exit code 2: usage error; 1: another failure, with the reason on
# stderr. Environment: FOLLOW_ROOT, a prefix for /etc (for tests).
set -eu

ETC=${FOLLOW_ROOT:-}/etc
KEY=$ETC/p2p/cluster.key

die() {
  printf 'follow: %s: %s\n' "$(uname -n)" "$2" >&2
  exit "$1"
}

# quoted WORD: as a shell reads it again
quoted() { printf " '%s'" "$(printf '%s' "$1" | sed "s/'/'\\\\''/g")"; }

if [ $# -lt 3 ] || [ "$2" != follow ]; then
  die 2 'usage: follow.sh FOLDER follow LINK [--shared PATH]... [--before COMMAND] [--then COMMAND] [--keep N] [-- FOLLOW-FLAG...]'
fi
FOLDER=$1
LINK=$3
shift 3
case $FOLDER in /*) ;; *) die 2 "the folder's path must be absolute" ;; esac
if [ "$LINK" = - ]; then LINK=$(cat); fi
LINK=$(printf '%s' "$LINK" | tr -d '[:space:]') # a mail may have broken it
NAME=${LINK#*p2p://}
NAME=${NAME%%@*}
case $NAME in
  "$LINK" | '' | .* | *[!A-Za-z0-9_.-]*) die 2 "this is not the link of a name, which 'p2p publish' prints" ;;
esac

p2p=$(command -v p2p) || die 1 "p2p is not installed"
case $("$p2p" --version) in
  'p2p 0.'[1-8].*) die 1 "$p2p is a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first, with its scripts, and only then to a later version" ;;
esac

# Rejects a truncated link before it replaces a good one. No tracker has to respond.
status=0
said=$(printf '%s\n' "$LINK" | p2p releases - --stall-timeout 1 2>&1 >/dev/null) || status=$?
[ "$status" != 3 ] || die 2 "$said"

words=$(quoted "$FOLDER")
has_key=
for word; do
  shift
  [ "$word" != -- ] || continue
  # A host with 0.9.0 would accept it, and the follower would not start after the upgrade.
  [ "${word%%=*}" != --patience ] || die 2 "p2p no longer accepts --patience; write --stall-timeout"
  [ "$word" != --cluster-key ] || has_key=yes
  words="$words$(quoted "$word")"
  set -- "$@" "$word"
done

# Rejects a wrong flag before it stops a working follower. With valid flags, p2p ends at the invalid link.
status=0
said=$(echo none | p2p follow - --into "$FOLDER" "$@" 2>&1 >/dev/null) || status=$?
[ "$status" != 2 ] || die 2 "$said"

# A variable, because the flag would make the follower bypass the agent.
environment=
if [ -z "$has_key" ] && [ -e "$KEY" ]; then environment=" env$(quoted "P2P_CLUSTER_KEY=$KEY")"; fi

# put FILE MODE: stdin becomes the file; sets `changed` where it was another
changed=
put() {
  mkdir -p "$(dirname "$1")"
  cat >"$1.next"
  chmod "$2" "$1.next"
  if cmp -s "$1.next" "$1"; then
    rm -f "$1.next"
  else
    mv -f "$1.next" "$1"
    changed=yes
  fi
}

umask 077
# The link is a secret: nobody else reads it here, and no list of processes shows it.
put "$ETC/p2p/follow/$NAME" 600 <<END
# Written by follow.sh, which replaces it
exec$environment p2p follow - --into$words <<'LINK'
$LINK
LINK
END
put "$ETC/systemd/system/follow-$NAME.service" 644 <<END
[Unit]
Description=Follows the name $NAME
Wants=network-online.target
After=network-online.target p2p-agent.service

[Service]
ExecStart=/bin/sh /etc/p2p/follow/$NAME
Restart=always
RestartSec=5

[Install]
WantedBy=multi-user.target
END

systemctl -q is-active "follow-$NAME" || changed=yes
if [ -z "$changed" ]; then
  echo "unchanged $NAME"
  exit
fi
systemctl daemon-reload
systemctl -q enable "follow-$NAME"
systemctl restart "follow-$NAME"
sleep 1 # what cannot run ends at once
systemctl -q is-active "follow-$NAME" || {
  journalctl -q -u "follow-$NAME" -n 10 -o cat >&2 || true
  die 1 "follow-$NAME failed to start (see above)"
}
echo "follows $NAME"
