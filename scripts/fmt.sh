#!/usr/bin/env bash
# usage: fmt.sh GOLANGCI-LINT [--diff]
#
# Formats the Go code of all modules, and the Python client and scripts. With --diff, it only prints the changes, and
# fails if there are any.
set -euo pipefail
cd "$(dirname "$0")/.."
status=0
GOGC=400 "$1" fmt "${@:2}" || status=1
if command -v micromamba >/dev/null || python3 -c 'import ensurepip' 2>/dev/null; then
  tools=$(scripts/python-tools.sh)
  "$tools/bin/ruff" format --no-cache --quiet --config clients/python/pyproject.toml "${@:2}" clients/python scripts ||
    status=1
else
  echo "skipped the Python code, which needs micromamba, or Python with venv"
fi
if [[ $status != 0 && $# != 1 ]]; then echo "to correct the format, run: make fmt" >&2; fi
exit $status
