#!/usr/bin/env bash
# Lints and type-checks the Python and JavaScript examples, in the strict modes of pinned tools from npm.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=bin/examples
packages="pyright@1.1.414 typescript@7.1.2 @types/node@20.19.9"
if [ "$(cat $tools/installed 2>/dev/null)" != "$packages" ]; then
  npm install --prefix $tools --silent --no-audit --no-fund --ignore-scripts --save-exact $packages
  echo "$packages" >$tools/installed
fi

$tools/node_modules/.bin/pyright --warnings --pythonversion 3.9 examples/http/*.py
$tools/node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --noUnusedLocals --noUnusedParameters --noImplicitReturns --skipLibCheck \
  --target es2022 --lib es2022 --module nodenext --typeRoots $tools/node_modules/@types --types node examples/http/*.mjs
sh -n examples/http/curl.sh
