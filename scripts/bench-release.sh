#!/usr/bin/env bash
# Builds this tree and a release, and compares them in alternating turns; see docs/internals/BENCHMARKING.md.
# usage: scripts/bench-release.sh [RELEASE [PAIRS [FLAG...]]]
# The FLAGs are passed to both load drivers. Variables: ROWS (all; with flags: txn1), DURATION (3s), BUSY_RETRIES (10),
# RESULTS (bench-results), NEW (instead of this tree), and NEW_FLAGS and NEW_ENV (for the new build only).
# RELEASE and NEW are commits, or paths of viewline programs.
# The same command resumes, as long as the tree builds the same programs.
set -euo pipefail
cd "$(dirname "$0")/.."
resolve() { if [ -f "$1" ]; then echo "$1"; else git rev-parse --verify --quiet --short "$1^{commit}"; fi; }
release=$(resolve "${1:-d50b9eba}") || { echo "$1 is neither a commit nor a file" >&2 && exit 1; }
new=${NEW:+$(resolve "$NEW")} || { echo "$NEW is neither a commit nor a file" >&2 && exit 1; }
pairs=${2:-6} retries=${BUSY_RETRIES:-10}
read -ra new_env <<<"${NEW_ENV:-}"
for setting in ${new_env[@]+"${new_env[@]}"}; do
  [[ $setting =~ ^[A-Za-z_][A-Za-z0-9_]*= ]] || { echo "NEW_ENV: $setting is not NAME=VALUE" >&2 && exit 1; }
done
shift $(($# < 2 ? $# : 2))
new_flags=${NEW_FLAGS:-}
any_flags=$*$new_flags
rows=${ROWS:-${any_flags:+txn1}} duration=${DURATION:-3s} results=${RESULTS:-bench-results}/release
driver=bench/internal/release/driver
work=$(mktemp -d)
trap 'kill %1 2>/dev/null || true; wait; rm -rf "$work"' EXIT
mkdir -p "$results"
# Without paths and revisions, the same source gives the same program.
build() { go build -trimpath -buildvcs=false -o "$@"; }

prepare() { # prepare DIRECTORY SOURCE: SOURCE is a commit, a program, or empty for this tree
  if [ -z "$2" ]; then
    build "$1/" ./cmd/viewline "./$driver"
  elif [ -f "$2" ]; then
    build "$1/" "./$driver"
    cp "$2" "$1/viewline"
  else
    mkdir "$1.source"
    git archive "$2" | tar x -C "$1.source"
    (cd "$1.source" && build "$1/" ./cmd/viewline) # with its own package benchload
    for package in "$driver" bench/internal/alternate internal/measure/benchload; do
      rm -rf "$1.source/$package"
      mkdir -p "$1.source/${package%/*}"
      cp -R "$package" "$1.source/$package"
    done
    (cd "$1.source" && build "$1/" "./$driver")
  fi
}

prepare "$work/old" "$release"
prepare "$work/new" "$new"
if [ -n "${new_env[*]:-}" ]; then # wrappers set them, because drivers and nodes inherit no VIEWLINE_ variables
  for program in "$work"/new/*; do
    mv "$program" "$program.real"
    printf '#!/usr/bin/env bash\nexec env %s"$0.real" "$@"\n' "$(printf '%q ' "${new_env[@]}")" >"$program"
    echo "# $(git hash-object "$program.real")" >>"$program" # for the fingerprint in the results
    chmod +x "$program"
  done
fi
build "$work/release" ./bench/internal/release
terms=$({ cat "$work"/{old/*,new/*,release}; echo "$duration $*; $new_flags; $((retries > 0))"; } |
  git hash-object --stdin | cut -c1-12)
echo "old: $release; new: ${new:-$(git describe --always --dirty)}${NEW_ENV:+ with $NEW_ENV};" \
  "results are saved in $results/$terms.jsonl"
# As a background job, the comparison can be stopped by the trap when only this shell gets a signal.
TMPDIR=$work "$work/release" --old "$work/old" --new "$work/new" --pairs "$pairs" --duration "$duration" \
  --busy-retries "$retries" ${rows:+--rows "$rows"} --new-flags "$new_flags" --results "$results/$terms.jsonl" -- "$@" &
wait $!
