#!/usr/bin/env bash
# Runs the sweeps of docs/BENCHMARKS.md, in about half an hour, and writes them to docs/results. After an interrupt the same command
# resumes; to measure again, remove the directory bench-results. Variables: DURATION (2s), RESULTS (bench-results).
set -euo pipefail
cd "$(dirname "$0")/.."
results=${RESULTS:-bench-results}
mkdir -p "$results" bin
go build -o bin/viewline ./cmd/viewline
load=(--keys 20000)
sweep() {
  name=$1
  shift
  bin/viewline bench sweep "$results/$name" "${load[@]}" --warm-up 500ms --duration "${DURATION:-2s}" --repeats 6 "$@" >"$results/$name.txt"
  bin/viewline bench report "$results/$name"
  scripts/bench-save.sh "$name" "viewline bench sweep DIR --repeats 6, with the flags below (make bench)" bin/viewline bench report --csv "$results/$name"
}
equal=vr+bbolt+false,raft+bbolt+false,vr+wal+true # VR and Raft on equal terms, and VR with its defaults
sweep contention --vary callers=1,64 --vary theta=0,0.6,0.9,1.2 --vary spread=1,2
sweep operations --vary kind=put,get --vary callers=1,64
sweep leases --kind get --vary leases=true,false --vary callers=1,64
sweep log --vary log=wal,bbolt --vary callers=1,64
sweep backends --vary "backend+log+leases=$equal" --vary theta=0,0.99
sweep failure --vary "backend+log+leases=$equal" --vary theta=0,0.99 --duration 6s --fault 'kill primary at 2s' --fault 'restart at 4s'
sweep retwis --kind retwis --vary theta=0,0.5,0.75,0.9,0.99
sweep load --kind retwis --theta 0.75 --vary callers=1,4,16,64,256
sweep regions --regions examples/regions.txt --keys 1000 --callers 1 --duration 4s --vary kind+spread=get+1,put+1,txn+1,txn+2
sweep far --regions examples/far.txt --keys 1000 --callers 1 --duration 4s --vary reads+spread=0+1,0+2,2+1,2+2
load=(--ycsb e)
sweep scans --vary placement=hash,range --vary callers=1,64
