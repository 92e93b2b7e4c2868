#!/usr/bin/env bash
# usage: race.sh [all|core|rest]
#
# Runs tests under the race detector, with fewer seeds. core has the packages of the store, the clerk and the gateway,
# and rest has all others.
set -euo pipefail
cd "$(dirname "$0")/.."
# The detector needs cgo, but Pebble need not compile its C library.
export CGO_ENABLED=1

# These share no data between goroutines, or test processes that are built without the detector.
no_races='/(sim/group|replication/vr/(core|force|transfer)|txn|txn/(commit|history|terminate)|coordinator/state'
no_races+='|keys|txn/internal/(hashindex|packed)|replication/(register/internal/core|sessions/internal/table)'
no_races+='|internal/parts/(access/grants|contention/(turns|waitqueue)|placement|route/gate|wire/protofield)'
no_races+='|internal/(base/text/keytext|dump|measure/backends|strictjson|testing/(archtest|mutants)|verify/check)'
# Its scheduler runs one goroutine at a time, which orders all accesses.
no_races+='|sim/cluster)$'

# These tests repeat file operations of one goroutine thousands of times.
sequential='^Test(SweepFlips|SweepTruncations|EveryCrashOfTheWAL|FailureAtEveryFileOperation)$'

# The end-to-end tests of these packages run their subject in the test's own process.
with_e2e='/(examples/kvhttp|bench/report|cmd/viewline/internal/(benchcmd|chaos|demo)'
with_e2e+='|internal/(base/sys/fastio|measure/tpcc|verify/(bank|model|namespaces)))$'

# When two processors look at the expired timers of one synctest bubble at the same moment, the detector itself can crash
# (go.dev/issue/78156), so the tests get one. It still finds races, whose two sides need not run at the same moment.
race() { go test -race -short -vet=off -timeout 30m -cpu 1 -skip "$sequential" "$@"; }

core=$(go list -deps ./cluster ./clerk ./cmd/viewline/internal/gateway)
packages=$(go list ./... | grep -vE "$no_races")
case ${1:-all} in
all) ;;
core) packages=$(grep -Fx "$core" <<<"$packages") ;;
rest) packages=$(grep -vFx "$core" <<<"$packages") ;;
*) echo "usage: $0 [all|core|rest]" >&2 && exit 2 ;;
esac
status=0
race -tags pebblegozstd $(grep -vE "$with_e2e" <<<"$packages") || status=1
if packages=$(grep -E "$with_e2e" <<<"$packages"); then race -tags e2e,pebblegozstd $packages || status=1; fi
exit $status
