#!/usr/bin/env bash
# usage: scripts/demo.sh [COMMAND...]      runs `ctl demo`; set CTL to the path of the binary (default bin/ctl).
# With DEMO_ONCE=1 it lists the members and stops as soon as the cluster is ready.
set -euo pipefail
ctl=${CTL:-$(dirname "$0")/../bin/ctl}
[ -x "$ctl" ] || { echo "$ctl not found; run 'make build' first" >&2; exit 1; }
if [ -n "${DEMO_ONCE:-}" ]; then set -- ctl members; fi
exec "$ctl" demo "$@"
