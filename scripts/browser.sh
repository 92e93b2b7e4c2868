#!/usr/bin/env bash
# Runs node with playwright-core, for the scripts in cmd/viewline/internal/console/browser. They need bin/viewline, and chromium on the PATH.
set -euo pipefail
cd "$(dirname "$0")/.."

CHROMIUM=$(command -v chromium) || { echo "chromium is not on the PATH: install it, such as with apt-get install chromium" >&2; exit 1; }
scripts/npm-tools.sh bin/browser playwright-core@1.66.1
CHROMIUM=$CHROMIUM exec node "$@"
