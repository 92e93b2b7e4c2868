#!/usr/bin/env bash
# usage: long.sh NAME [TEST-FLAG...]
#        long.sh shortest [NAME...]
#
# Runs a test that needs root, large sizes or a special machine. A further -run selects some of its cases.
# `shortest` runs the shortest form of each, to show that none is broken, and needs all that they need.
set -euo pipefail
cd "$(dirname "$0")/.."
export VIEWLINE_TEST_LONG=1
binary=$PWD/bin/viewline

names=()
declare -A abouts commands shortest
# entry NAME DESCRIPTION COMMAND [ARGUMENTS...] adds a test. Each ARGUMENTS is one run of its shortest form.
entry() {
  names+=("$1")
  abouts[$1]=$2
  commands[$1]=$3
  shortest[$1]=''
  for form in "${@:4}"; do shortest[$1]+=$form$'\n'; done
}

entry full 'the tests that have more seeds and larger sizes, at full size' \
  full '-run ^TestSimulation$'
entry all-calls 'every fault at every call of backups, imports and other operations of many steps' \
  all_calls ''
entry repeat 'each test that has changed since a commit, 50 times; takes the commit, and -count' \
  repeat 'HEAD~1 -count 2'
entry cross 'build everything for macOS and Windows' \
  cross ''
entry fuzz 'every fuzz target; takes the executions (20000x) or the time for each' \
  scripts/fuzz.sh 100x
entry mutant-search "the simulators' random faults must detect the disabled rules" \
  mutant_search ''
entry programs 'the goodput of the stored programs in an overload: six minutes; takes -update' \
  'e2e cmd/viewline/internal/programs TestSearch' '-seed 1'
entry sustained-state "one state machine's memory and outcomes under ten minutes of load in virtual time" \
  'go_test ./txn/history -v -run ^TestLong' ''
entry chaos 'faults in real processes; takes the flags of viewline chaos' \
  'built bin/viewline chaos' '' '--spill --moves --duration=20s' '--spill --moves --duration=20s --backend=raft'
entry mixed-versions 'faults with nodes of the latest release: two hours; needs flock; takes MINUTES and CASES' \
  scripts/mixed-versions.sh '0 chaos-vr-today|model-raft-release -kinds kill'
entry growth 'under load, grow one node to five, replace each, and go from 2 shards to 8 and back' \
  'e2e cmd/viewline TestGrowthUnderLoad' ''
entry backups 'back up a spilled store to a slow bucket, under writes' \
  'e2e cmd/viewline TestBackupOfASpilledStoreUnderWrites' ''
entry monitoring "the dashboard's queries and the alerts, with a failover; needs Linux and prometheus" \
  'e2e cmd/viewline TestMonitoring' ''
entry sick-parts 'pauses and reports with a sick disk or link: 40 minutes; needs root and strace; takes -hold' \
  'faults TestSickParts -parallel 1' '-run ^TestSickParts$//disk-hang-on-shard -hold 10s'
entry false-alarms 'changes of primary without a sick part; needs root and strace; takes -hold' \
  'faults TestFalseAlarms -parallel 1' '-hold 5s'
entry blocked-calls 'progress while each kind of system call blocks: hours; needs Linux on amd64; takes -hold' \
  'faults TestBlockedCalls -parallel 4' '-run ^TestBlockedCalls$//^busy($|,.*segment) -hold 10s'
entry call-sites 'blocked-calls must miss no call; needs Linux on amd64' \
  'faults TestBlockedCallsReachEverySite' ''
entry small-volumes 'fill, restart and free volumes of 128 MiB and 1 GiB: 30 minutes; needs root and 12 GB of memory' \
  'e2e cmd/viewline TestSmallVolumes -parallel 1' '-run ^TestSmallVolumes$/volumes_.128._shards_1_memory_auto'
entry full-cluster 'grow a cluster whose volumes are full; needs root and 12 GB of memory' \
  'e2e cmd/viewline TestFullClusterGrows -parallel 1' '-run ^TestFullClusterGrows$/vr'
entry small-machines 'peak memory of nodes on 512 and 384 MiB: 45 minutes; needs unshare and 10 GB of disk' \
  'built e2e cmd/viewline TestSmallMachines -parallel 1' \
  '-run ^TestSmallMachines$/overwrite//shards=1$ -small-megabytes 300'
entry bench-workloads 'verify SmallBank and TPC-C at full size; takes smallbank, or numbers of warehouses' \
  'built scripts/bench-workloads.sh bin/viewline' smallbank
entry bench-features 'every feature of the comparison program at its smallest size; needs PostgreSQL and etcd' \
  'go run -C bench/peers ./compare --with peers --sizes 0.001 --pairs 1 --busy-retries 0 --duration 20ms' ''
entry bench-clients 'verify a run of three clients with different clocks; needs root on Linux' \
  'built e2e bench TestClientsInNamespaces' ''
# This has no shortest form: a workflow of its own runs it.
entry containers "the manual on Docker, Kubernetes and systemd: an hour; needs root; takes ENGINE/BACKEND" \
  scripts/containers.sh

# go_test ARGUMENT... is go test, but fails if the tests were skipped or none was selected.
go_test() {
  go test -count 1 -timeout 0 "$@" | tee "$log"
  if grep -q '^--- SKIP' "$log" || ! grep -qE '^ok.*s$' "$log"; then echo "no test has run" >&2 && exit 1; fi
}

e2e() { go_test -tags e2e "./$1" -v -run "^$2\$" "${@:3}"; } # e2e PACKAGE TEST [TEST-FLAG...]

built() { # built COMMAND... builds the binary first
  go build -o "$binary" ./cmd/viewline
  VIEWLINE_TEST_BINARY=$binary "$@"
}

faults() { built e2e cmd/viewline/internal/chaos "$1" -binary "$binary" "${@:2}"; } # faults TEST [TEST-FLAG...]

full() {
  local selection
  read -ra selection < <(go run ./internal/testing/sized)
  VIEWLINE_TEST_LONG='' VIEWLINE_TEST_FULL=1 go_test -tags e2e -timeout 2h "${selection[@]}" "$@"
}

all_calls() {
  local packages
  mapfile -t packages < <(git grep -lE 'failcall\.Run|VIEWLINE_TEST_ALL_CALLS' '*_test.go' |
    sed 's#/[^/]*$##' | sort -u)
  VIEWLINE_TEST_LONG='' VIEWLINE_TEST_ALL_CALLS=1 go_test -timeout 1h "${packages[@]/#/./}" -run . "$@"
}

repeat() { # repeat [COMMIT [TEST-FLAG...]]; the default selects the uncommitted changes
  local base=${1:-HEAD} file tests
  git diff --name-only --diff-filter=d "$base" -- '*_test.go' ':!*/testdata/*' | while read -r file; do
    tests=$(git diff --function-context "$base" -- "$file" | sed -nE 's/^[ +]func (Test[A-Za-z0-9_]*)\(t .*/\1/p')
    if [ -z "$tests" ]; then continue; fi
    VIEWLINE_TEST_LONG='' go test -C "${file%/*}" -tags e2e -run "^(${tests//$'\n'/|})\$" -count 50 -timeout 1h "${@:2}"
  done
}

cross() {
  for target in darwin/arm64 windows/amd64; do
    GOOS=${target%/*} GOARCH=${target#*/} go build -gcflags='all=-N -l -dwarf=false' ./...
    GOOS=${target%/*} GOARCH=${target#*/} go vet -gcflags='all=-N -l -dwarf=false' \
      ./internal/base/sys/{platform,fsutil,proc}
  done
}

mutant_search() {
  go run ./internal/testing/mutants "$PWD/bin/mutants"
  go_test -vet=off -overlay bin/mutants/overlay.json ./internal/verify/sim/{group,cluster} -v \
    -run ^TestSearchForMutants$ "$@"
}

usage() {
  sed -n '2,6s/^# \{0,1\}//p' scripts/long.sh && echo
  for name in "${names[@]}"; do printf '%-16s %s\n' "$name" "${abouts[$name]}"; done
}

check_name() {
  if [ -z "${commands[$1]:-}" ]; then echo "unknown test '$1'; $0 --help lists them" >&2 && exit 2; fi
}

run_shortest() { # run_shortest NAME...
  local failed=() forms words
  for name in "$@"; do check_name "$name"; done
  for name in "$@"; do
    mapfile -t forms < <(printf %s "${shortest[$name]}")
    for form in "${forms[@]}"; do
      read -ra words <<<"$form"
      echo "long.sh $name $form"
      scripts/long.sh "$name" "${words[@]}" >"$log" 2>&1 || { tail -n 100 "$log" && failed+=("$name"); }
    done
  done
  if [ ${#failed[@]} != 0 ]; then echo "failed: ${failed[*]}" >&2 && exit 1; fi
}

log=$(mktemp)
trap 'rm -f "$log"' EXIT
case ${1:-} in
'') usage >&2 && exit 2 ;;
-h | --help) usage ;;
shortest) if [ $# = 1 ]; then run_shortest "${names[@]}"; else run_shortest "${@:2}"; fi ;;
*)
  check_name "$1"
  read -ra words <<<"${commands[$1]}"
  "${words[@]}" "${@:2}"
  ;;
esac
