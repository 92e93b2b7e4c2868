#!/usr/bin/env bash
# usage: long-targets.sh [TARGET...]
#
# Runs the shortest form of each long test target, to show that none is broken. It needs root on Linux, and the programs
# that `make help-all` names. bin/long records the targets that have passed with this source, so a second run continues
# the first.
set -euo pipefail
cd "$(dirname "$0")/.."
forms=(
  "sim SEEDS=100"
  "sim-joins SEEDS=10"
  "sim-spills SEEDS=10"
  "operations MINUTES=0"
  "sick-nodes MINUTES=0"
  "fault-pairs MINUTES=0"
  "mixed MINUTES=0"
  "auto-shards MINUTES=0"
  "mixed-versions MINUTES=0 KINDS=kill CASES=chaos-vr-today|model-raft-release"
  "programs PROGRAMS=2"
  "sick-parts CASES=/disk-hang-on-shard HOLD=10s"
  "blocked-calls MINUTES=0 ACTIVITIES=busy CASES=segment HOLD=10s"
  "call-sites"
  "false-alarms HOLD=5s"
  "full-cluster CASES=vr"
  "small-volumes CASES=volumes_.128._shards_1_memory_auto"
  "small-machines CASES=overwrite//shards=1 MEGABYTES=300"
  "chaos"
  "chaos-spill DURATION=20s"
  "growth"
  "backups"
  "monitoring"
  "bench-workloads CASES=smallbank"
  "bench-clients"
  "sustained-state"
  "all-calls"
  "fuzz FUZZ=100x"
)
targets=("${forms[@]%% *}")
for target in "$@"; do
  if [[ " ${targets[*]} " != *" $target "* ]]; then echo "usage: $0 [TARGET...]; targets: ${targets[*]}" >&2 && exit 2; fi
done
results=$PWD/bin/long/$({ git rev-parse HEAD && git diff HEAD; } | git hash-object --stdin)
mkdir -p "$results"
failed=()
for form in "${forms[@]}"; do
  read -ra arguments <<<"$form"
  target=${arguments[0]} SECONDS=0
  if [[ $# != 0 && " $* " != *" $target "* ]]; then continue; fi
  if [ ! -e "$results/$target.passed" ]; then
    echo "make $form"
    # A target that selects no test, or skips its test, shows nothing.
    if ! make "${arguments[@]}" RESULTS="$results" >"$results/$target.log" 2>&1 ||
      grep -E '^--- SKIP|no tests to run' "$results/$target.log"; then
      tail -n 100 "$results/$target.log"
      failed+=("$target")
      continue
    fi
    echo "$target has passed in $SECONDS s" >"$results/$target.passed"
  fi
  cat "$results/$target.passed"
done
if [ ${#failed[@]} != 0 ]; then echo "failed: ${failed[*]}; the logs are in $results" >&2 && exit 1; fi
