#!/bin/sh
# env.sh COMMAND...: runs the command with this checkout in PYTHONPATH, so that Python finds `tests` and `tools` from any folder.
# Executable scripts call it in their first line, which also works after sudo has cleared the environment.
root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd -P) || exit
export PYTHONPATH="$root${PYTHONPATH:+:$PYTHONPATH}"
exec "$@"
