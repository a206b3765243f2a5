name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests need namespaces and FUSE. They keep their files in /dev/shm, and run scripts there.
      options: --privileged --init --tmpfs /dev/shm:rw,exec,suid,dev,size=8g,mode=1777
    steps:
      - name: Install what the next steps need
        run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the linters compare with released commits
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - name: Install micromamba, for glibc 2.28
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run
