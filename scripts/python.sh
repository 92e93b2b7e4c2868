#!/usr/bin/env bash
# Installs the Python client from a git URL and from a wheel, and tests the installed wheel against the
# binary in VIEWLINE_TEST_BINARY. Arguments go to unittest, for example: -k watch.
set -euo pipefail
cd "$(dirname "$0")/../clients/python"

tools=$(../../scripts/python-tools.sh)
export PATH=$tools/bin:$PATH PIP_QUIET=1 PIP_NO_INDEX=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore

# A temporary repository includes uncommitted changes, and keeps the build's files out of the checkout.
unset GIT_DIR GIT_INDEX_FILE GIT_WORK_TREE # set in a git hook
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
