#!/usr/bin/env bash
# Verifies the standard workloads at full size on both backends, without a fault and with a killed primary.
# Usage: scripts/bench-workloads.sh VIEWLINE [CASE...], where a case is smallbank or a number of TPC-C warehouses.
set -euo pipefail
viewline=$1
shift
[ $# -gt 0 ] || set -- smallbank 1 4

for case in "$@"; do
  workload=(--kind tpcc --warehouses "$case" --placement range)
  [ "$case" != smallbank ] || workload=(--kind smallbank --theta 0.9)
  for backend in ${BACKENDS:-vr raft}; do
    for fault in none 'kill primary at 1s'; do
      echo "== ${workload[*]} --backend $backend --fault '$fault'"
      "$viewline" bench "${workload[@]}" --backend "$backend" --fault "$fault" --callers 16 --progress=false
    done
  done
done
echo "all runs passed in $SECONDS s"
