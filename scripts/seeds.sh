#!/usr/bin/env bash
# usage: seeds.sh NAME MINUTES [BACKEND...]
#
# Runs seeds of a test of internal/node/server until they have taken MINUTES on each backend. The backends run side by side.
# bin/NAME records the batches that have passed, so a second run continues the first; delete it to start again.
# With 0 MINUTES, it runs one seed on each backend, and records nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
name=$1 minutes=$2
shift 2
case $name in
mixed) test=TestMixedWorkload ;;
operations) test=TestOperations ;;
auto-shards) test=TestOperationsWithAutoShards ;;
sick-nodes) test=TestSickNodes ;;
fault-pairs) test=TestFaultPairs ;;
*) echo "unknown search '$name'; choose mixed, operations, auto-shards, sick-nodes or fault-pairs" >&2 && exit 2 ;;
esac
if [ $# = 0 ]; then set -- vr raft; fi
results=$PWD/bin/$name batch=10
mkdir -p "$results"
go test -vet=off -c -o "$results/test" ./internal/node/server

if [ "$minutes" = 0 ]; then
  for backend in "$@"; do "$results/test" -test.run "^$test$/^$backend$" -test.timeout 20m -seed 1 -seeds 1; done
  exit
fi
run() { # run BACKEND: each line of its file has the first seed and the seconds of a batch
  local passed=$results/$1.passed log=$results/$1.log batches seconds began
  touch "$passed"
  while read -r batches seconds < <(awk '{ sum += $2 } END { print NR, sum + 0 }' "$passed") && ((seconds < 60 * minutes)); do
    began=$SECONDS
    if ! GOGC=400 "$results/test" -test.run "^$test$/^$1$" -test.parallel 1 -test.timeout 20m \
      -seed $((1 + batches * batch)) -seeds $batch >"$log" 2>&1; then
      cat "$log"
      return 1
    fi
    echo "$((1 + batches * batch)) $((SECONDS - began))" >>"$passed"
  done
  echo "$1: $((batches * batch)) seeds have passed in $seconds s"
}

jobs=() status=0
for backend in "$@"; do
  run "$backend" &
  jobs+=($!)
done
for job in "${jobs[@]}"; do wait "$job" || status=1; done
exit $status
