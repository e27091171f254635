#!/usr/bin/env bash
# usage: scripts/roll.sh [REVISION] [TEST-FLAG...]      upgrades three servers and five client agents from `ctl init` with
# `ctl roll` under load: once in a single run, and once with runs that are killed and resumed. REVISION is the older
# version (default: the previous commit); set OLD and NEW to use existing binaries. Requires curl and root on Linux.
set -euo pipefail
cd "$(dirname "$0")/.."
revision=HEAD^
if [[ ${1:--} != -* ]]; then revision=$1 && shift; fi
dir=$(mktemp -d "${TMPDIR:-/tmp}/ctl-roll-test.XXXXXX")
trap 'rm -rf "$dir"' EXIT
if [ -z "${OLD:-}" ]; then
  git archive "$revision" | tar -x -C "$dir"
  CGO_ENABLED=0 "${GO:-go}" build -C "$dir" -trimpath -o old ./cmd/ctl
fi
old=$(realpath -e "${OLD:-$dir/old}")
new=${NEW:+$(realpath -e "$NEW")}
# With CI set, a test that cannot run fails instead of being skipped.
CI=true "${GO:-go}" test ./internal/test/e2e/roll -vet=off -count=1 -parallel=1 -timeout=1h -v -run '^TestIntegrationRoll' \
  -old="$old" -program="$new" "$@"
