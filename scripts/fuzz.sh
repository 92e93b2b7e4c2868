#!/usr/bin/env bash
# Runs every fuzz target of the module for a number of executions (default 20000x), or for a duration such as 30s.
set -euo pipefail
cd "$(dirname "$0")/.."
budget=${1:-20000x}

# What reads the inputs counts which of its lines run. `go test -fuzz` lets every dependency do so, down to gRPC: it compiles them all
# again, and looks at their many counters after each execution, which takes most of the time, and leads it to no more inputs.
counted=()
for packages in "$(go list -m)" google.golang.org/protobuf go.etcd.io/bbolt github.com/hashicorp github.com/BurntSushi/toml; do
  counted+=("-gcflags=$packages/...=-d=libfuzzer")
done
binaries=$(mktemp -d)
trap 'rm -rf "$binaries"' EXIT
directories=$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u)
go test -c -ldflags="-s -w" "${counted[@]}" -o "$binaries/" $directories
found=$(go env GOCACHE)/fuzz # where `go test -fuzz` keeps inputs for its next run
count=0
for directory in $directories; do
  package=$(go list "$directory")
  for target in $("$binaries/$(basename "$directory").test" -test.list '^Fuzz'); do
    echo "fuzz $directory $target"
    (cd "$directory" && "$binaries/$(basename "$directory").test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$budget" \
      -test.fuzzminimizetime 10x -test.timeout 10m -test.fuzzcachedir "$found/$package")
    count=$((count + 1))
  done
done
test "$count" -gt 0
echo "fuzzed $count targets for $budget each"
