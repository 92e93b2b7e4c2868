#!/usr/bin/env bash
# usage: mixed-versions.sh [MINUTES [CASES [TEST-FLAG...]]]
#
# Runs chaos and the mixed workload on nodes of the latest release and of this tree, for MINUTES (30) in each case. A
# case is a workload, a backend and the version of the clerks, such as chaos-vr-release or model-raft-today. CASES is a
# regular expression that selects some. The variable PARALLEL is the number of concurrent cases (default 2).
#   -pause 20ms     the unit of the clients' pauses; a longer one lightens the load
#   -kinds KINDS    the kinds of fault of chaos, separated by spaces (default all)
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS=${GOFLAGS:--trimpath -buildvcs=false} # with -trimpath, the build cache ignores the directory
minutes=${1:-30} logs=$PWD/bin/mixed-versions package=cmd/viewline/internal/chaos
cases=$(printf '%s\n' {chaos,model}-{vr,raft}-{release,today} | grep -E "${2:-}") ||
  { echo "no case matches $2" >&2 && exit 64; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/source" "$logs"
git archive "$(sed -n 's/^latest=//p' scripts/promises.sh)" | tar x -C "$work/source"
cp "$package"/{probe,versions_e2e_test}.go "$work/source/$package"

build() { # build SOURCE VERSION
  go build -C "$1" -o "$work/$2" ./cmd/viewline
  go test -C "$1" -c -tags e2e -vet=off -o "$work/$2.test" "./$package"
}
build . today
build "$work/source" release

# A node changes its version at every start, unless no other member of its group has that version. Other commands have
# the version of the clerks.
cat >"$work/viewline" <<'END'
#!/bin/sh -e
version=$CLERKS
if [ "$2" = --config ]; then
  replica=${3%/*}
  {
    flock 9
    if [ ! -s "$replica/version" ]; then echo release >"$replica/version"; fi
    read -r version <"$replica/version"
    if [ "$(cat "${replica%-*}"-*/version | grep -c "$version")" -gt 1 ]; then
      if [ "$version" = today ]; then version=release; else version=today; fi
      echo "$version" >"$replica/version"
    fi
  } 9>"${replica%-*}.lock"
  echo "version: $version"
fi
exec "${0%/*}/$version" "$@"
END
chmod +x "$work/viewline"

run_case() { # run_case CASE [TEST-FLAG...]
  local log=$logs/$1.log
  export CLERKS=${1##*-}
  "$work/$CLERKS.test" -test.v -test.run "^TestMixedVersions\$/${1%-*}" -test.timeout "$((minutes + 30))m" \
    -binary "$work/viewline" -mixed-versions -hold "${minutes}m" -pause 20ms "${@:2}" \
    >"$log" 2>&1 && sed -n "s/.* result:/$1 passed:/p" "$log" | grep . && return
  echo "$1 FAILED; $log ends with:" && tail -n 40 "$log"
  return 1
}
export -f run_case
export work logs minutes
# shellcheck disable=SC2016 # the inner shell expands them
xargs -I {} -P "${PARALLEL:-2}" bash -c 'run_case "$0" "$@"' {} "${@:3}" <<<"$cases"
