#!/usr/bin/env bash
# Builds HEAD again, with another directory, umask and time zone and an additional tag, and compares the files with
# those in dist. Arguments go to the packaging command. The build cache starts empty, unless REPEAT_CACHE names one.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -f dist/SHA256SUMS ] || { echo "run make release first" >&2; exit 1; }
[ -z "$(git status --porcelain)" ] || { echo "commit your changes, and run make release again" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
if [ "$(umask)" = 0077 ]; then umask 022; else umask 077; fi
git clone --quiet --shared . "$work/another checkout"
git -C "$work/another checkout" tag --no-sign v1.999.0
TZ=UTC-13 GOCACHE=${REPEAT_CACHE:-$work/cache} go run -C "$work/another checkout/packaging" . --out "$work/dist" "$@"
cd dist
sha256sum --check "$work/dist/SHA256SUMS"
