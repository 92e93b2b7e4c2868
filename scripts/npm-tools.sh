#!/usr/bin/env bash
# Installs pinned npm packages into a directory, unless it has them: scripts/npm-tools.sh DIRECTORY PACKAGE@VERSION...
set -euo pipefail

required=$(cat "$(dirname "$0")/../.node-version")
if [ "$(node --print 'parseInt(process.versions.node)')" -lt "$required" ]; then
  echo "Node.js $(node --version) is too old: install version $required or later" >&2
  exit 1
fi

tools=$1
shift
if [ "$(cat "$tools/installed" 2>/dev/null)" != "$*" ]; then
  npm install --prefix "$tools" --silent --no-audit --no-fund --ignore-scripts --save-exact "$@"
  echo "$*" >"$tools/installed"
fi
