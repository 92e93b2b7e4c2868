#!/usr/bin/env bash
# Installs the pinned tools for the Python client, unless they are there, and prints their directory.
set -euo pipefail

# With micromamba, the tests run on the oldest supported Python. The tools stay outside the checkout, whose Python files
# other tests read. conda-forge has no later mypy for that Python.
packages=(ruff==0.16.9 mypy==1.20.0 pip==26.2.1 setuptools==84.0.0)
oldest=python==3.10.22
tools=${XDG_CACHE_HOME:-$HOME/.cache}/viewline/python
if [ "$(cat "$tools/installed" 2>/dev/null)" != "$oldest ${packages[*]}" ]; then
  rm -rf "$tools"
  if command -v micromamba >/dev/null; then
    micromamba create --yes --prefix "$tools" --channel conda-forge "$oldest" "${packages[@]}" >/dev/null
  else
    python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet "${packages[@]}" >&2
  fi
  echo "$oldest ${packages[*]}" >"$tools/installed"
fi
echo "$tools"
