#!/usr/bin/env bash
# usage: e2e.sh [PACKAGE...]
#
# Runs the tests in the files with the build tag e2e, and prints the elapsed time and the CPU time of each. Many of them
# wait, so each has its own process, and JOBS run at a time (default: the number of cores plus one).
set -euo pipefail
cd -P "$(dirname "$0")/.."

# test_files GO-LIST-ARGUMENT... prints the paths of the test files.
test_files() {
  # shellcheck disable=SC2016 # a template of go list
  local template='{{range .TestGoFiles}}{{$.Dir}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}} {{end}}'
  go list -e -f "$template" "$@" | sed "s#$PWD/#./#g" | xargs -rn 1 | sort
}

# run_test PACKAGE TEST prints a line, and the output of a test that fails.
run_test() {
  local binary=$work/${1##*/}.test log TIMEFORMAT='%0R s, CPU %0U+%0S s' times
  log=$(mktemp "$work/log.XXXXXX")
  cd "$1"
  if ! times=$({ time "$binary" -test.run "^$2\$" -test.v -test.timeout 15m >"$log" 2>&1; } 2>&1); then
    printf '%s\nFAIL %s %s (%s)\n' "$(cat "$log")" "$1" "$2" "$times"
    return 1
  fi
  if grep -q "^--- SKIP: $2 " "$log"; then echo "skip $1 $2"; else echo "ok   $1 $2 ($times)"; fi
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
comm -13 <(test_files "${@:-./...}") <(test_files -tags e2e "${@:-./...}") >"$work/files"
xargs -r grep -HoE '^func (Test|Example|Fuzz)\w*' <"$work/files" | grep -v ':func TestMain$' |
  sed -E 's#/[^/]*:func # #' >"$work/tests"
mapfile -t packages < <(cut -d' ' -f1 "$work/tests" | sort -u)
go test -c -tags e2e -vet=off -o "$work/" "${packages[@]}"

export -f run_test
export work
xargs -L 1 -P "${JOBS:-$(($(getconf _NPROCESSORS_ONLN) + 1))}" bash -c 'run_test "$@"' bash <"$work/tests"
