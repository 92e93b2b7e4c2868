#!/usr/bin/env bash
# usage: [FOR=1m] [SEED=N] search.sh [NAME...]
#
# Runs each search at full size on all cores, and starts new seeds for the time FOR. With FOR=0, it runs only SEED.
# SEED defaults to a number from the commit's hash. To resume a search, pass the next seed that it has printed.
# Without names, it runs the quick searches. The name all selects every search.
set -euo pipefail
cd "$(dirname "$0")/.."

searches='NAME         SPEED  PACKAGE                         TEST                            BUILD TAG
group        quick  internal/verify/sim/group       TestSeeds
beyond-f     quick  internal/verify/sim/group       TestGroupStaysSafeBeyondFFailures
cluster      quick  internal/verify/sim/cluster     TestSeeds
joins        quick  internal/verify/sim/cluster     TestJoins
moves        quick  internal/verify/sim/cluster     TestMoves
spills       quick  internal/verify/sim/cluster     TestSpills
histories    slow   internal/verify/sim/servers     TestHistories
atomic       slow   internal/verify/sim/servers     TestHistoriesOfAtomicOps
model        slow   internal/verify/sim/servers     TestModelOfAllFeatures
alone        slow   internal/verify/sim/servers     TestOnlyCallerHasNoConflicts
planner      quick  internal/parts/plan             TestSimulation
addresses    quick  internal/parts/plan             TestSimulatedMoves
starvation   quick  internal/testing/starvation     TestSearch
mixed        quick  internal/node/server            TestMixedWorkload
operations   quick  internal/node/server            TestOperations
increments   quick  internal/node/server            TestIncrementsAcrossLosses
auto-shards  slow   internal/node/server            TestOperationsWithAutoShards
sick-nodes   slow   internal/node/server            TestSickNodes
fault-pairs  slow   internal/node/server            TestFaultPairs
links        slow   clerk                           TestDrawnLinkSpeeds
revert       slow   cmd/viewline                    TestRevertBesideWriters
exact-revert slow   cmd/viewline                    TestExactRevertKeepsInvariants
programs     slow   cmd/viewline/internal/programs  TestSearch                      e2e'

usage() { sed -n '2,6s/^# \{0,1\}//p' scripts/search.sh && printf '\n%s\n' "$searches"; }
row() { awk -v name="$1" 'NR > 1 && $1 == name' <<<"$searches"; }

case $* in
-h | --help) usage && exit ;;
'') mapfile -t names < <(awk '$2 == "quick" { print $1 }' <<<"$searches") ;;
all) mapfile -t names < <(awk 'NR > 1 { print $1 }' <<<"$searches") ;;
*) names=("$@") ;;
esac
for name in "${names[@]}"; do
  if [ -z "$(row "$name")" ]; then echo "unknown search '$name'; $0 --help lists them" >&2 && exit 2; fi
done

duration=${FOR:-1m}
seed=${SEED:-$((16#$(git rev-parse HEAD | cut -c1-8)))}
binaries=$(mktemp -d)
trap 'rm -rf "$binaries"' EXIT
failed=()
for name in "${names[@]}"; do
  read -r _ _ package test tag < <(row "$name")
  binary=$binaries/${package//\//-}
  if [ ! -e "$binary" ]; then go test -c ${tag:+-tags "$tag"} -o "$binary" "./$package"; fi
  echo "search $name"
  # The timeout is the sum of two durations, and ends a seed that hangs. A search without a result has not run.
  (cd "$package" && VIEWLINE_TEST_FULL=1 GOGC=400 "$binary" -test.run "^$test\$" -test.timeout "${duration}20m" \
    -seed "$seed" -for "$duration") | tee "$binaries/log" && grep -q 'have passed' "$binaries/log" || failed+=("$name")
done
if [ ${#failed[@]} != 0 ]; then echo "failed from seed $seed: ${failed[*]}" >&2 && exit 1; fi
