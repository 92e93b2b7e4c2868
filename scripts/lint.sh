#!/usr/bin/env bash
# usage: lint.sh [go|python|javascript|shell]...
#
# Runs the linters and the type checkers, by default all. `make lint` installs golangci-lint, and names it in GOLANGCI.
# The checks find their files by name, so they cover a new file unless it is excluded here.
set -euo pipefail
cd "$(dirname "$0")/.."

# list_files ARRAY PATHSPEC... fills an array with the files that git tracks, or would add.
list_files() {
  mapfile -t "$1" < <(git ls-files --cached --others --exclude-standard -- "${@:2}")
}

lint_go() {
  local module
  for module in . bench/peers packaging; do
    go mod tidy -C "$module" -diff
    (cd "$module" && GOGC=400 "${GOLANGCI:?run make lint}" run)
  done
  if grep -E 'hashicorp/go-metrics v0\.[7-9]' go.mod; then
    echo "restore the earlier version of go-metrics; go.mod says why" >&2
    exit 1
  fi
}

lint_python() {
  local tools files sources
  tools=$(scripts/python-tools.sh)
  list_files files '*.py' ':!examples/http/transfer.py'
  # The directory decides which imports ruff takes for the client's own.
  (cd clients/python && "$tools/bin/ruff" check --no-cache --config pyproject.toml "${files[@]/#/../../}")
  "$tools/bin/ruff" format --no-cache --config clients/python/pyproject.toml --check "${files[@]}"
  list_files sources '*.py' ':!*/tests/*' ':!examples/http/transfer.py' ':!scripts/'{bench-features,interfaces}.py
  "$tools/bin/mypy" --strict --cache-dir "$tools/mypy-cache" "${sources[@]}"
}

lint_javascript() {
  local console=cmd/viewline/internal/console modules=bin/lint/node_modules files for_node
  local tsc=("$modules/.bin/tsc" --noEmit --allowJs --checkJs --strict --noUnusedLocals --noUnusedParameters
    --noImplicitReturns --skipLibCheck --target es2024)
  scripts/npm-tools.sh bin/lint pyright@1.1.414 typescript@7.1.2 @types/node@26.6.13 eslint@10.18.0 @eslint/js@10.0.1 \
    globals@17.16.0

  list_files files '*.js' '*.mjs' ':!*.min.js' ':!bench/report/page.js'
  "$modules/.bin/eslint" --max-warnings 0 --config "$console/eslint.config.mjs" "${files[@]}"

  # The scripts of a page share one scope, so each page is checked separately.
  "${tsc[@]}" --lib es2024,dom "$console"/page/*.js
  "${tsc[@]}" --lib es2024,dom bench/report/{globals.d.ts,page.js}
  list_files for_node '*.js' '*.mjs' ':!bench/report' ":!$console/page" ":!$console/browser" ':!*/eslint.config.mjs'
  "${tsc[@]}" --lib es2024 --module nodenext --typeRoots "$modules/@types" --types node "${for_node[@]}"

  # This example also runs on a Python that the client does not support. Its type checker comes from npm.
  "$modules/.bin/pyright" --warnings --pythonversion 3.9 examples/http/transfer.py
}

# lint_shell also checks the workflows. micromamba, if present, saves compiling actionlint.
lint_shell() {
  local version=1.7.12 files
  local tools=$PWD/bin/actionlint-$version
  if [ -x "$tools/bin/actionlint" ]; then
    :
  elif command -v micromamba >/dev/null; then
    micromamba create --yes --prefix "$tools" --channel conda-forge "actionlint==$version" shellcheck==0.11.0 >/dev/null
  else
    GOBIN=$tools/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
  fi
  PATH=$tools/bin:$PATH
  actionlint .github/workflows/*.yml
  if ! command -v shellcheck >/dev/null; then
    echo "shellcheck is not installed: skipped the scripts"
    return
  fi
  list_files files '*.sh' .ci packaging/debian/p{ostinst,ostrm,rerm} \
    ':!internal/testing/deployment/lab.sh' ':!scripts/'{containers,fuzz,mixed-versions,promises}.sh
  shellcheck --external-sources "${files[@]}"
}

if [ $# = 0 ]; then set -- go python javascript shell; fi
for language in "$@"; do
  if ! declare -F "lint_$language" >/dev/null; then
    echo "unknown language '$language'; choose go, python, javascript or shell" >&2
    exit 2
  fi
  "lint_$language"
done
