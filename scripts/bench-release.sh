#!/usr/bin/env bash
# Compares this tree with a release in interleaved runs of `viewline bench`; each version uses its own servers and client.
# Prints the CPU time per 1,000 commits, the commits per second, and the ratio of each pair (this tree / the release).
# usage: scripts/bench-release.sh [RELEASE [PAIRS [FLAG...]]]
set -euo pipefail
cd "$(dirname "$0")/.."
release=${1:-9fa2822} pairs=${2:-6}
shift $(($# < 2 ? $# : 2))
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/source"
git archive "$release" | tar x -C "$work/source"
(cd "$work/source" && go build -buildvcs=false -o "$work/released" ./cmd/viewline)
go build -o "$work/today" ./cmd/viewline

measure() { # measure PROGRAM: prints CPU seconds per 1,000 commits, and commits per second
  "$1" bench -o json --shards 1 --keys 20000 --duration 3s "${flags[@]}" 2>/dev/null |
    awk -F'[:,]' '/"cpu_seconds_per_1000"/ { cpu = $2 } /"commits_per_second"/ { rate = $2 } /"verdict"/ { verdict = $2 }
      END { if (verdict !~ /"SERIALIZABLE"/) exit 1; print cpu, rate }'
}
median() { sort -n | awk '{ v[NR] = $1 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'; }

flags=("$@")
for pair in $(seq "$pairs"); do
  if ((pair % 2)); then order="released today"; else order="today released"; fi
  for program in $order; do measure "$work/$program" >"$work/$program.run"; done
  paste -d' ' "$work/today.run" "$work/released.run" |
    awk -v pair="$pair" '{ printf "pair %d: CPU s/1000 %.3f and %.3f, ratio %.2f; commits/s %.0f and %.0f, ratio %.2f\n", pair, $1, $3, $1 / $3, $2, $4, $2 / $4 }' |
    tee -a "$work/pairs"
done
echo "median ratio of $pairs pairs: CPU $(sed 's/.*CPU.*ratio \([0-9.]*\);.*/\1/' "$work/pairs" | median), commits/s $(sed 's/.*ratio //' "$work/pairs" | median)"
