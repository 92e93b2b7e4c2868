#!/usr/bin/env bash
# usage: race.sh [all]
#
# Runs tests under the race detector: by default those of the code that shares most between goroutines, and with all,
# those of every package that shares anything.
set -euo pipefail
cd "$(dirname "$0")/.."
# The detector needs cgo, but Pebble need not compile its C library: see the tag below.
export CGO_ENABLED=1 GOGC=200
status=0

# When two processors look at the expired timers of one synctest bubble at the same moment, the detector itself can crash
# (go.dev/issue/78156), so the tests get one. It still finds races, whose two sides need not run at the same moment.
race() { go test -race -short -vet=off -timeout 30m -cpu 1 -tags pebblegozstd "$@" || status=1; }

race_selected() {
  race ./replication/transport ./internal/parts/route ./internal/node/rpc ./cmd/viewline/internal/gateway
  race -run '^Test(Conformance|MixedWorkload)$|Shared|Goroutine|Concurrent' \
    ./internal/node/server ./clerk ./replication/vr ./replication/raft
}

race_all() {
  local packages
  # These share no data between goroutines, or test processes that are built without the detector.
  local no_races='/(sim/group|replication/vr/(core|force|transfer)|txn|txn/(commit|history|terminate)|coordinator/state'
  no_races+='|keys|txn/internal/(hashindex|packed)|replication/(register/internal/core|sessions/internal/table)'
  no_races+='|internal/parts/(access/grants|contention/(turns|waitqueue)|placement|route/gate|wire/protofield)'
  no_races+='|internal/(base/text/keytext|dump|strictjson|testing/(archtest|mutants)|verify/check)'
  # Its scheduler runs one goroutine at a time, which orders all accesses.
  no_races+='|sim/cluster)$'
  # These tests repeat file operations of one goroutine thousands of times.
  local sequential='^Test(SweepFlips|SweepTruncations|EveryCrashOfTheWAL|FailureAtEveryFileOperation)$'
  # The end-to-end tests of these packages run their subject in the test's own process.
  local with_e2e='/(examples/kvhttp|bench/report|cmd/viewline/internal/(benchcmd|chaos|demo)'
  with_e2e+='|internal/(base/sys/fastio|measure/tpcc|verify/(bank|model|namespaces)))$'

  mapfile -t packages < <(go list ./... | grep -vE "$no_races|$with_e2e")
  race -skip "$sequential" "${packages[@]}"
  mapfile -t packages < <(go list ./... | grep -E "$with_e2e")
  race -tags e2e,pebblegozstd "${packages[@]}"
}

case $* in
'') race_selected ;;
all) race_all ;;
*) echo "usage: $0 [all]" >&2 && exit 2 ;;
esac
exit $status
