#!/usr/bin/env bash
# usage: scripts/bench-save.sh NAME DESCRIPTION COMMAND...
# Saves the CSV that COMMAND prints as docs/results/NAME.csv, after comments that name the benchmark's command and the commit.
set -euo pipefail
csv=$("${@:3}")
commit=$(git rev-parse --short HEAD)
git diff --quiet HEAD -- '*.go' go.mod || commit+=" with local changes"
printf '# Command: %s\n# Build: commit %s.\n%s\n' "$2" "$commit" "$csv" >"docs/results/$1.csv"
