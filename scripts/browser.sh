#!/usr/bin/env bash
# usage: scripts/browser.sh SCRIPT [FLAG...]      runs a Node.js script from internal/webui/app/browser that drives Chromium.
# It builds the binary under test unless CTL is set. The first run installs the packages in package-lock.json.
set -euo pipefail
cd "$(dirname "$0")/.."
for tool in node npm chromium; do
  command -v "$tool" >/dev/null && continue
  [ "$tool" = chromium ] && [ -n "${CHROMIUM:-}" ] && continue
  echo "the web UI tests require $tool" >&2
  [ "${CI:-}" = true ] && exit 1
  exit 0
done
app=internal/webui/app
if ! cmp -s "$app/package-lock.json" "$app/node_modules/.installed"; then
  npm --prefix "$app" ci --ignore-scripts --no-audit --no-fund --loglevel=error
  cp "$app/package-lock.json" "$app/node_modules/.installed"
fi
script=$1
shift
if [ "$script" != types ]; then
  [ -n "${CTL:-}" ] || make -s build BIN=bin
  CTL=$(realpath "${CTL:-bin/ctl}")
  export CTL
fi
case $script in
types) exec "$app/node_modules/.bin/tsc" --noEmit -p "$app" "$@" ;;
tests) exec node --test-reporter="./$app/browser/reporter.mjs" --test-reporter-destination=stdout "$app/browser/tests.mjs" "$@" ;;
*) exec node "$app/browser/$script.mjs" "$@" ;;
esac
