#!/usr/bin/env bash
# Times each feature beside its peer, or beside the commit OLD; see docs/internals/BENCHMARKING.md.
# usage: [OLD=COMMIT] [RESULTS=DIRECTORY] scripts/bench-features.sh [FLAG...]
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d) results=${RESULTS:-bench-results}/features
trap 'kill %1 2>/dev/null || true; wait; rm -rf "$work"' EXIT
chmod 711 "$work" # PostgreSQL may run as another user
mkdir -p "$results"
for debian in /usr/lib/postgresql/*/bin; do command -v postgres >/dev/null || PATH=$debian:$PATH; done

build() { # build SOURCE NAME; without paths and revisions, the same source gives the same programs
  go build -C "$1" -trimpath -buildvcs=false -o "$work/builds/$2/" ./cmd/viewline
  go build -C "$1/bench/peers" -trimpath -buildvcs=false -o "$work/builds/$2/" ./features
  mkdir "$work/builds/$2/python"
  cp -R "$1/clients/python/src/viewline" scripts/bench-features.py "$work/builds/$2/python"
}
build . new
if [ -n "${OLD:-}" ]; then
  git archive --prefix=source/ "$OLD" | tar x -C "$work"
  rm -rf "$work/source/bench/peers/features"
  cp -R bench/peers/features "$work/source/bench/peers"
  build "$work/source" old
fi
file=$results/$(cat "$work"/builds/*/{viewline,features,python/*.py,python/*/*.py} | git hash-object --stdin).jsonl
echo "results are saved in $file" >&2
# As a background job, it can be stopped by the trap when only this shell gets a signal.
"$work/builds/new/features" --work "$work" --results "$file" ${OLD:+--old "$work/builds/old"} "$@" &
wait $!
