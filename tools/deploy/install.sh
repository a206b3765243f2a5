#!/bin/sh
# Runs on a host with systemd, where deploy.sh copies it. Installs whichever of these files are next to it, and starts the
# configured services. It is idempotent.
#
#   p2p.deb, p2p.rpm            the package
#   cluster.key                 the cluster key
#   agent.toml, tracker.toml    the configuration
#   images                      the address of the agent's registry mirror, for the container runtimes
#
# The last line of stdout is "installed" or "unchanged". On failure the exit code is 1, and stderr has the reason.
set -eu
cd "$(dirname "$0")"

changed=
restart=
die() {
  printf 'install: %s: %s\n' "$(uname -n)" "$*" >&2
  exit 1
}

install_deb() {
  new=$(dpkg-deb -f p2p.deb Version)
  old=$(dpkg-query -W -f '${db:Status-Abbrev}${Version}' p2p 2>/dev/null) || old=
  [ "$old" = "ii $new" ] && return
  # The host's edited configuration files are kept.
  install_by env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --allow-downgrades \
    -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold -o Dpkg::Options::=--force-confdef \
    ./p2p.deb
}

install_rpm() {
  new=$(rpm -qp p2p.rpm) || die "cannot read the package (see above)"
  [ "$(rpm -q p2p)" = "$new" ] || install_by rpm -U --oldpackage p2p.rpm
}

# install_by COMMAND...
install_by() {
  "$@" >package.log 2>&1 </dev/null || {
    cat package.log >&2
    die "cannot install the package (see above)"
  }
  changed=yes
  restart=yes
}

# put FILE MODE GROUP: into /etc/p2p, where it is not there yet
put() {
  [ -e "$1" ] || return 0
  if cmp -s "$1" "/etc/p2p/$1" && [ "$(stat -c %a:%G "/etc/p2p/$1")" = "$2:$3" ]; then return 0; fi
  install -D -m "$2" -o root -g "$3" "$1" "/etc/p2p/.$1.next"
  mv -f "/etc/p2p/.$1.next" "/etc/p2p/$1"
  changed=yes
  [ "$1" = cluster.key ] || restart=yes
}

# set_up_store: opens the service's sandbox for a configured store, or closes it again.
set_up_store() {
  grep -q '^[^#]*store' agent.toml || [ -e /etc/systemd/system/p2p-agent.service.d/p2p-store.conf ] || return 0
  result=$(p2p set-store --json) || die "cannot set the service up for its store (see above)"
  case $result in *'"changed":true'*) changed=yes restart=yes ;; esac
}

# run SERVICE: enabled, and started; again where its program or its configuration changed
run() {
  [ -e "$1.toml" ] || return 0
  if ! systemctl -q is-enabled "p2p-$1"; then
    systemctl -q enable "p2p-$1"
    changed=yes
  fi
  if [ -n "$restart" ]; then
    systemctl restart "p2p-$1" || explain "$1"
  elif ! systemctl -q is-active "p2p-$1"; then
    systemctl start "p2p-$1" || explain "$1"
    changed=yes
  fi
}
explain() {
  journalctl -q -u "p2p-$1" -n 10 -o cat >&2 || true
  die "p2p-$1 failed to start (see above)"
}

# set_up_images ADDR:PORT: the container runtimes of this host ask the agent's mirror there first; none is restarted
set_up_images() {
  p2p images setup --mirror "$1" >images.log 2>&1 || {
    cat images.log >&2
    die "cannot configure the container runtimes (see above)"
  }
  grep -q 'nothing to change' images.log || changed=yes
}

# A host that skipped 0.9.0 would be cut off from the hosts that are not upgraded yet.
case $(p2p --version 2>/dev/null) in
  'p2p 0.'[1-8].*) die "$(command -v p2p) is a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first, with its scripts, and only then to a later version" ;;
esac
[ "$(id -u)" = 0 ] || die "run this script as root"
if [ -e p2p.deb ] && command -v apt-get >/dev/null; then
  install_deb
elif [ -e p2p.rpm ] && command -v rpm >/dev/null; then
  install_rpm
elif [ -e p2p.deb ] || [ -e p2p.rpm ]; then
  die "this host cannot install the package's format: a .deb needs apt-get, and an .rpm needs rpm"
fi
command -v p2p >/dev/null || die "p2p is not installed, and no package was given; pass --package FILE"
put cluster.key 640 p2p # running services reload it within seconds
put agent.toml 644 root
put tracker.toml 644 root
run tracker
if [ -e agent.toml ]; then set_up_store; fi
run agent
if [ -e images ]; then set_up_images "$(cat images)"; fi
if [ -n "$changed" ]; then echo installed; else echo unchanged; fi
