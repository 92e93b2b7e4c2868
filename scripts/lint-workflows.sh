#!/usr/bin/env bash
# Lints the GitHub workflows and the scripts of CI. micromamba, if present, saves compiling actionlint.
set -euo pipefail
cd "$(dirname "$0")/.."
version=1.7.12
tools=$PWD/bin/actionlint-$version
if [ ! -x "$tools/bin/actionlint" ]; then
  if command -v micromamba >/dev/null; then
    micromamba create --yes --prefix "$tools" --channel conda-forge "actionlint==$version" shellcheck==0.11.0 >/dev/null
  else
    GOBIN=$tools/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$version"
  fi
fi
PATH=$tools/bin:$PATH
actionlint .github/workflows/*.yml
if command -v shellcheck >/dev/null; then
  shellcheck .ci/* scripts/{fmt,lint-python,lint-workflows,long,python-tools,search}.sh
else
  echo "shellcheck is not installed: skipped the scripts"
fi
