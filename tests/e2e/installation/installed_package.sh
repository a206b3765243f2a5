#!/bin/bash
# Installs the .deb on stdin, and runs the main job, cp, a URL and a mount. `./dev package --check` runs this in the root
# of another system, which lacks the packages for the other tests.
set -euo pipefail
folder=$(mktemp -d)
cd "$folder"
export HOME=$folder
finish() {
  jobs -p | xargs -r kill
  wait
  rm -rf --one-file-system "$folder"
}
trap finish EXIT
trap 'tail ./*.log >&2' ERR

eventually() {
  for _ in {1..300}; do
    if "$@"; then return; fi
    sleep 0.1
  done
  return 1
}

cat >p2p.deb
dpkg --install p2p.deb >dpkg.log
mkdir -p model/sub hosts/{a,b} mounted
head -c 5000000 /dev/urandom >model/weights
echo text >model/sub/größe

p2p keygen -o key 2>keygen.log
p2p seed model --no-agent --cluster-key key --listen 127.0.0.1:0 >link.txt 2>seed.log &
p2p agent --store store --cluster-key key --listen 127.0.0.1:0 --min-free 0 2>agent.log &
python3 -u -m http.server 0 --bind 127.0.0.1 --directory model >http.log 2>&1 &
eventually test -s link.txt
eventually p2p status >status.log 2>&1
eventually grep -q ' port ' http.log

p2p fetch "$(<link.txt)" -o copy
diff -r model copy

p2p fetch "http://127.0.0.1:$(grep -oP ' port \K[0-9]+' http.log)/weights" -o downloaded
cmp model/weights downloaded

cat >rsh <<'END'
cd "hosts/$1" && shift && HOME=$PWD exec "$@"
END
p2p cp model a,b:. --rsh "sh $PWD/rsh"
for host in a b; do diff -r model "hosts/$host/model"; done

if [[ -e /dev/fuse ]]; then
  p2p mount "$(<link.txt)" mounted 2>mount.log &
  eventually mountpoint -q mounted
  diff -r model mounted
else
  echo 'skipped: the mount, since there is no /dev/fuse'
fi
echo "passed with $(getconf GNU_LIBC_VERSION)"
