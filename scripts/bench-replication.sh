#!/usr/bin/env bash
# Compares the replication backends, in about an hour, over the whole matrix. Every run is stored in RESULTS, so the
# same command resumes after an interrupt. The report goes to standard output, and its plots to the directory PLOTS if that is set.
# Variables: BACKENDS, RUNS (5), KILLS (20), DURATION (3s) of the measured part of a run, RESULTS, PLOTS.
set -euo pipefail
cd "$(dirname "$0")/.."
backends=${BACKENDS:-vr,raft,vr/wal,raft/wal}
results=${RESULTS:-bench-replication.jsonl}
binary=$(mktemp -d)/viewline
trap 'rm -rf "$(dirname "$binary")"' EXIT
go build -o "$binary" ./cmd/viewline
run() {
  "$binary" bench replication --results "$results" --duration "${DURATION:-3s}" --runs "${RUNS:-5}" \
    --kills "${KILLS:-20}" "$@" >/dev/null
}
matrix="--replicas 3,5 --proposers 1,16,64,256 --value-bytes 128,4096"
# shellcheck disable=SC2086 # split into arguments
run --backends "$backends" --durability sync $matrix
# In memory there is no log to choose.
in_memory=$(tr , '\n' <<<"$backends" | grep -v / | paste -sd,)
# shellcheck disable=SC2086
run --backends "$in_memory" --durability memory $matrix
# Failover time, and catch-up of a lagging replica.
run --backends "$backends" --scenario failover --replicas 3 --proposers 16 --value-bytes 128
run --backends "$backends" --scenario catchup --replicas 3 --proposers 16 --value-bytes 4096
"$binary" bench replication --results "$results" --report --plots "${PLOTS:-}"
