#!/usr/bin/env bash
# Rebuilds dist/, lints, type-checks and tests the library. Then it installs the packed library outside the checkout,
# and builds, tests and calls the cart template there. It needs `npm ci` first, and no network.
set -euo pipefail
cd "$(dirname "$0")"
export PATH="$PWD/node_modules/.bin:$PATH" npm_config_update_notifier=false

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# Go embeds dist/, and linters may be reading it now, so it is replaced only if it differs.
tsc -p tsconfig.build.json --outDir "$tmp/dist"
diff -rq "$tmp/dist" dist || npm run -s build
rm -r "$tmp/dist"
npm run -s check
npm run -s test

tarball=$(npm pack --silent --pack-destination "$tmp")
types=$PWD/node_modules/@types
cp -R template/src template/tsconfig.json test/installed.js page "$tmp"
cp ../../examples/chat/session.ts "$tmp/src" # it only has to compile
cd "$tmp"
echo '{"type":"module"}' >package.json
npm install --silent --offline --no-audit --no-fund "./$tarball"
tsc --typeRoots "$types" --skipLibCheck false
node build/service.test.js
node installed.js

# The page compiles, and its bundle needs nothing of Node.js.
cp -R page/src page/tsconfig.json .
tsc --typeRoots "$types"
esbuild src/page.ts --bundle --format=esm --outdir=build/public --log-level=warning
