#!/usr/bin/env bash
# Runs the tests in files with the build tag e2e, one package at a time. Arguments select packages: scripts/e2e.sh ./cluster/...
set -euo pipefail
cd "$(dirname "$0")/.."

test_files() { # test_files GO-LIST-ARGUMENT...
  go list -e -f '{{range .TestGoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}' "$@" | sed "s#^$(pwd -P)#.#; s#^$PWD#.#" | sort
}

files=$(comm -13 <(test_files "${@:-./...}") <(test_files -tags e2e "${@:-./...}"))
status=0
for package in $(sed 's#/[^/]*$##' <<<"$files" | sort -u); do
  tests=$(grep -E "^$package/[^/]*$" <<<"$files" | xargs sed -nE 's/^func ((Test|Example|Fuzz)[A-Za-z0-9_]*)\(.*/\1/p' | paste -sd'|')
  # The test cache does not know which sources a test compiles in a subprocess.
  go test -count=1 -tags e2e -vet=off -timeout 30m -run "^($tests)\$" "$package" || status=1
done
exit $status
