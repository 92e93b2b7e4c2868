#!/usr/bin/env bash
# Measures an embedded store of this tree, a release, bbolt and Badger; see docs/internals/BENCHMARKING.md.
# usage: [RELEASE=COMMIT] scripts/bench-embedded.sh [FLAG...]
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
build() { CGO_ENABLED=0 go build -C "$1" -trimpath -buildvcs=false -ldflags='-s -w' -o "${@:2}"; }

mkdir "$work/source"
git archive "${RELEASE:-d50b9eba}" | tar x -C "$work/source"
rm -rf "$work/source/bench/peers"
mkdir "$work/source/bench/peers"
cp -R bench/peers/embedded "$work/source/bench/peers"
build "$work/source" "$work/release" ./bench/peers/embedded/viewline
build bench/peers "$work/" ./embedded/...
"$work/embedded" --work "$work" "$@"
