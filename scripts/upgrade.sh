#!/usr/bin/env bash
# usage: scripts/upgrade.sh [REVISION]      performs a rolling upgrade of three servers and a client agent
# while clients write through all agents. Afterward the cluster must have every acknowledged key
# and a cluster ID, and must reject an older server.
# REVISION is the older version (default: the first release's data format); set OLD and NEW to use existing binaries.
set -euo pipefail
cd "$(dirname "$0")/.."
revision=${1:-e97b1af}
dir=$(mktemp -d "${TMPDIR:-/tmp}/ctl-upgrade.XXXXXX")
declare -A pid
writers=()
stop() {
  { kill -9 "${writers[@]}" "${pid[@]}"; wait; } 2>/dev/null || true
  git worktree remove --force "$dir/source" 2>/dev/null || true
  rm -rf "$dir"
}
trap stop EXIT
fail() { echo "FAILED: $*" >&2; tail -n 5 "$dir"/*.log >&2; exit 1; }
within() { # SECONDS COMMAND...
  local end=$((SECONDS + $1)); shift
  until "$@" >/dev/null 2>&1; do [ $SECONDS -lt $end ] || return 1; sleep 0.2; done
}

new=${NEW:-bin/ctl}
[ -x "$new" ] || make build
old=${OLD:-$dir/old}
if [ ! -x "$old" ]; then
  git worktree add --quiet --detach "$dir/source" "$revision"
  (cd "$dir/source" && CGO_ENABLED=0 go build -trimpath -o "$old" ./cmd/ctl)
fi

agent() { # BINARY N: an agent at 127.0.0.N; 5 is a client
  local server=true
  [ "$2" = 5 ] && server=false
  cat >"$dir/$2.json" <<JSON
{"node_name": "agent$2", "server": $server, "bind_addr": "127.0.0.$2", "client_addr": "127.0.0.$2",
 "data_dir": "$dir/data$2", "retry_join": ["127.0.0.2", "127.0.0.3", "127.0.0.4"]}
JSON
  local expect=()
  [ "$server" = true ] && expect=(-bootstrap-expect 3)
  "$1" agent -config-file "$dir/$2.json" "${expect[@]}" >>"$dir/$2.log" 2>&1 &
  pid[$2]=$!
}
put() { [ "$(curl -sf -m 5 -X PUT -d "$3" "http://127.0.0.$1:8500/v1/kv/$2")" = true ]; }
healthy() { curl -sf -m 5 -o /dev/null "http://127.0.0.$1:8500/v1/operator/autopilot/health"; } # 429 if unhealthy

for n in 2 3 4 5; do agent "$old" $n; done
for n in 2 3 4 5; do within 60 put $n ready yes || fail "agent $n (old version) is not accepting writes"; done
within 60 healthy 2 || fail "the old cluster is not healthy"

writer() { # N: writes until it is killed, and records what was acknowledged
  for ((i = 0; ; i++)); do
    if put "$1" "load/$1/$i" "$i"; then echo "load/$1/$i"; fi
  done >"$dir/acknowledged$1"
}
for n in 2 3 4 5; do writer $n & writers+=($!); done

for n in 4 3 2 5; do
  kill -TERM "${pid[$n]}"; wait "${pid[$n]}" || true
  agent "$new" $n
  within 60 put $n upgraded/$n yes || fail "agent $n is not accepting writes after the upgrade"
  within 60 healthy 2 || fail "the cluster is not healthy after upgrading agent $n"
  echo "agent $n upgraded"
done
for n in 2 3 4; do
  within 60 grep -q '"strict":true' "$dir/data$n/raft/identity" || fail "server $n has no cluster ID"
done
kill "${writers[@]}"; writers=()

sort "$dir"/acknowledged* >"$dir/acknowledged"
for n in 2 3 4 5; do
  curl -sf "http://127.0.0.$n:8500/v1/kv/load/?keys" | tr -d '[]" ' | tr ',' '\n' | sort >"$dir/found"
  lost=$(comm -23 "$dir/acknowledged" "$dir/found" | wc -l)
  [ "$lost" = 0 ] || fail "$lost of $(wc -l <"$dir/acknowledged") acknowledged keys are missing on agent $n"
done

agent "$old" 6
sleep 5
if put 6 old yes; then fail "an older server joined after the upgrade"; fi
echo "ok: $(wc -l <"$dir/acknowledged") acknowledged keys, none lost; an older server was rejected"
