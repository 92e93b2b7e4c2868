#!/usr/bin/env bash
# Lints and type-checks the console's page and the Python and JavaScript examples, in the strict modes of pinned tools from npm.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=bin/lint
scripts/npm-tools.sh $tools pyright@1.1.414 typescript@7.1.2 @types/node@26.6.13 eslint@10.18.0 @eslint/js@10.0.1 globals@17.16.0
tsc() { $tools/node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --noUnusedLocals --noUnusedParameters --noImplicitReturns --skipLibCheck "$@"; }

$tools/node_modules/.bin/pyright --warnings --pythonversion 3.9 examples/http/*.py
tsc --target es2024 --lib es2024 --module nodenext --typeRoots $tools/node_modules/@types --types node examples/http/*.mjs
sh -n examples/http/curl.sh

tsc --target es2024 --lib es2024,dom cmd/viewline/internal/console/page/*.js
tsc --target es2024 --lib es2024,dom bench/report/{globals.d.ts,page.js}
$tools/node_modules/.bin/eslint --max-warnings 0 --config cmd/viewline/internal/console/eslint.config.mjs cmd/viewline/internal/console
