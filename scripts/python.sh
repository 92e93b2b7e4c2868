#!/usr/bin/env bash
# Lints the Python client, installs it from a git URL and from a wheel, and tests the installed wheel against the
# binary in VIEWLINE_TEST_BINARY. Arguments go to unittest, for example: -k watch.
set -euo pipefail
cd "$(dirname "$0")/../clients/python"

# With micromamba, the tests run on the oldest supported Python. The tools stay outside the checkout, whose Python files
# other tests read.
packages=(ruff==0.16.9 mypy==1.20.0 pip==26.2.1 setuptools==84.0.0)
oldest=python==3.10.22
tools=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/python
if [ "$(cat "$tools/installed" 2>/dev/null)" != "$oldest ${packages[*]}" ]; then
  rm -rf "$tools"
  if command -v micromamba >/dev/null; then
    micromamba create --yes --prefix "$tools" --channel conda-forge "$oldest" "${packages[@]}" >/dev/null
  else
    python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet "${packages[@]}"
  fi
  echo "$oldest ${packages[*]}" >"$tools/installed"
fi
export PATH=$tools/bin:$PATH PIP_QUIET=1 PIP_NO_INDEX=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore

ruff check --no-cache
ruff format --no-cache --check
mypy --strict --cache-dir "$tools/mypy-cache" src

# A temporary repository includes uncommitted changes, and keeps the build's files out of the checkout.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/repository/clients"
cp -R . "$work/repository/clients/python"
git -C "$work/repository" init --quiet
git -C "$work/repository" add .
git -C "$work/repository" -c user.name=test -c user.email=test@localhost commit --quiet --no-gpg-sign --message test
pip install --no-build-isolation --target "$work/git" "git+file://$work/repository#subdirectory=clients/python"
pip wheel --no-build-isolation --wheel-dir "$work" "$work/repository/clients/python"
pip install --target "$work/wheel" "$work"/viewline-*-py3-none-any.whl
for installed in git wheel; do
  diff -r -x __pycache__ src/viewline "$work/$installed/viewline"
done

# -S leaves only the standard library importable.
PYTHONPATH=$work/wheel python -B -S -m unittest discover --start-directory tests "$@"
