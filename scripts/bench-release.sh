#!/usr/bin/env bash
# Builds this tree and a release, and compares them in interleaved runs; see docs/guide/MEASURING.md.
# usage: scripts/bench-release.sh [RELEASE [PAIRS [FLAG...]]]
# The FLAGs are passed to `viewline bench`. Variables: ROWS (all; with FLAGs: txn1), DURATION (10s), RESULTS (bench-results).
# The same command resumes, as long as the tree builds the same program.
set -euo pipefail
cd "$(dirname "$0")/.."
release=$(git rev-parse --short "${1:-aac153e8}^{commit}") pairs=${2:-6}
shift $(($# < 2 ? $# : 2))
rows=${ROWS:-${1:+txn1}} duration=${DURATION:-10s} results=${RESULTS:-bench-results}/release
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/source" "$results"
git archive "$release" | tar x -C "$work/source"
# Without paths and revisions, the same source gives the same program.
(cd "$work/source" && go build -trimpath -buildvcs=false -o "$work/old" ./cmd/viewline)
go build -trimpath -buildvcs=false -o "$work/new" ./cmd/viewline
go build -o "$work/release" ./bench/internal/release
terms=$({ cat "$work/old" "$work/new"; echo "$duration $*"; } | git hash-object --stdin | cut -c1-12)
echo "old: $release; new: $(git describe --always --dirty); runs are saved in $results/$terms.jsonl"
"$work/release" --old "$work/old" --new "$work/new" --pairs "$pairs" --duration "$duration" ${rows:+--rows "$rows"} \
  --results "$results/$terms.jsonl" -- "$@"
