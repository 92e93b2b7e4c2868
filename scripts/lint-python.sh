#!/usr/bin/env bash
# Lints the Python client and the Python scripts, and type-checks the client.
set -euo pipefail
cd "$(dirname "$0")/../clients/python"
tools=$(../../scripts/python-tools.sh)
"$tools/bin/ruff" check --no-cache --config pyproject.toml . ../../scripts
"$tools/bin/ruff" format --no-cache --config pyproject.toml --check . ../../scripts # fmt.sh may have lacked Python
"$tools/bin/mypy" --strict --cache-dir "$tools/mypy-cache" src
