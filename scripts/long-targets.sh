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
  "sim-profile PROFILE=joins SEEDS=10"
  "sim-profile PROFILE=spills SEEDS=10"
  "search TEST=operations MINUTES=0"
  "search TEST=sick-nodes MINUTES=0"
  "search TEST=fault-pairs MINUTES=0"
  "search TEST=mixed MINUTES=0"
  "search TEST=auto-shards MINUTES=0"
  "mixed-versions MINUTES=0 KINDS=kill CASES=chaos-vr-today|model-raft-release"
  "mutant-search"
  "programs PROGRAMS=2"
  "sick-parts CASES=/disk-hang-on-shard HOLD=10s"
  "blocked-calls MINUTES=0 ACTIVITIES=busy CASES=segment HOLD=10s"
  "blocked-calls TEST=call-sites"
  "sick-parts TEST=false-alarms HOLD=5s"
  "small-volumes TEST=full-cluster CASES=vr"
  "small-volumes CASES=volumes_.128._shards_1_memory_auto"
  "small-machines CASES=overwrite//shards=1 MEGABYTES=300"
  "chaos"
  "chaos FLAGS=--spill\ --moves\ --duration=20s"
  "chaos FLAGS=--spill\ --moves\ --duration=20s\ --backend=raft"
  "e2e-full TEST=growth"
  "e2e-full TEST=backups"
  "monitoring"
  "bench-workloads CASES=smallbank"
  "bench-clients"
  "bench-features FEATURES=--sizes=0.001\ --pairs=1\ --busy-retries=0"
  "bench-features OLD=HEAD FEATURES=--rows=move:100,python-get:100\ --setup=tls\ --pairs=1\ --busy-retries=0"
  "sustained-state"
  "all-calls"
  "fuzz FUZZ=100x"
)
mapfile -t targets < <(printf '%s\n' "${forms[@]%% *}" | sort -u)
for target in "$@"; do
  if [[ " ${targets[*]} " != *" $target "* ]]; then echo "usage: $0 [TARGET...]; targets: ${targets[*]}" >&2 && exit 2; fi
done
results=$PWD/bin/long/$({ git rev-parse HEAD && git diff HEAD; } | git hash-object --stdin)
mkdir -p "$results"
failed=()
for form in "${forms[@]}"; do
  # shellcheck disable=SC2162 # a backslash keeps a space within an argument
  read -a arguments <<<"$form"
  target=${arguments[0]} SECONDS=0
  record=$results/${form//[^A-Za-z0-9]/-}
  if [[ $# != 0 && " $* " != *" $target "* ]]; then continue; fi
  if [ ! -e "$record.passed" ]; then
    echo "make $form"
    # A target that selects no test, or skips its test, shows nothing.
    if ! make "${arguments[@]}" RESULTS="$results" >"$record.log" 2>&1 ||
      grep -E '^--- SKIP|no tests to run' "$record.log"; then
      tail -n 100 "$record.log"
      failed+=("make $form;")
      continue
    fi
    echo "make $form has passed in $SECONDS s" >"$record.passed"
  fi
  cat "$record.passed"
done
if [ ${#failed[@]} != 0 ]; then echo "failed: ${failed[*]} the logs are in $results" >&2 && exit 1; fi
