#!/usr/bin/env bash
# usage: scripts/upgrade.sh [REVISION]      performs rolling upgrades of three servers and a client agent
# while clients write through all agents. After every step, blocking health queries and DNS at the client agent must
# see changes. Afterward the cluster must have every acknowledged key and a cluster ID. If the older version has no
# cluster IDs, the cluster must reject an older server; otherwise it must never promote a read replica that joins first.
# REVISION is the older version (default: the first release's data format); set OLD and NEW to use existing binaries.
# ORDER is servers (first), clients (first), or by default both, each with a new cluster. Requires curl and dig.
set -euo pipefail
cd "$(dirname "$0")/.."
revision=${1:-e97b1af}
root=$(mktemp -d "${TMPDIR:-/tmp}/ctl-upgrade.XXXXXX")
dir=$root
declare -A pid
writers=() watchers=()
stop_cluster() {
  { kill -9 "${writers[@]}" "${watchers[@]}" "${pid[@]}"; wait; } 2>/dev/null || true
  pid=() writers=() watchers=()
}
stop() {
  stop_cluster
  git worktree remove --force "$root/source" 2>/dev/null || true
  rm -rf "$root"
}
trap stop EXIT
fail() { echo "FAILED: $*" >&2; tail -n 5 "$dir"/*.log >&2; exit 1; }
within() { # SECONDS COMMAND...
  local end=$((SECONDS + $1)); shift
  until "$@" >/dev/null 2>&1; do [ $SECONDS -lt $end ] || return 1; sleep 0.2; done
}

new=${NEW:-bin/ctl}
[ -x "$new" ] || make build
old=${OLD:-$root/old}
if [ ! -x "$old" ]; then
  [ -z "${OLD:-}" ] || { echo "OLD=$OLD is not an executable file" >&2; exit 2; }
  git worktree add --quiet --detach "$root/source" "$revision"
  (cd "$root/source" && CGO_ENABLED=0 go build -trimpath -o "$old" ./cmd/ctl)
fi

agent() { # BINARY N: an agent at 127.0.0.N; 5 is a client, 7 a read replica
  local role='"server": true, "bootstrap_expect": 3'
  [ "$2" = 5 ] && role='"server": false'
  [ "$2" = 7 ] && role='"server": true, "read_replica": true'
  cat >"$dir/$2.json" <<JSON
{"node_name": "agent$2", $role, "bind_addr": "127.0.0.$2", "client_addr": "127.0.0.$2",
 "data_dir": "$dir/data$2", "retry_join": ["127.0.0.2", "127.0.0.3", "127.0.0.4"], "retry_interval": "1s"}
JSON
  "$1" agent -config-file "$dir/$2.json" >>"$dir/$2.log" 2>&1 &
  pid[$2]=$!
}
put() { [ "$(curl -sf -m 5 -X PUT -d "$3" "http://127.0.0.$1:8500/v1/kv/$2")" = true ]; }
healthy() { curl -sf -m 5 -o /dev/null "http://127.0.0.$1:8500/v1/operator/autopilot/health"; } # 429 if unhealthy
has_cluster_id() { grep -qs '"strict":true' "$dir/data$1/raft/identity"; }
replica_votes() { # true|false
  curl -sf -m 5 http://127.0.0.2:8500/v1/operator/raft/configuration | grep -q "\"agent7\"[^}]*\"Voter\":$1"
}

writer() { # N: writes until it is killed, and records what was acknowledged
  for ((i = 0; ; i++)); do
    if put "$1" "load/$1/$i" "$i"; then echo "load/$1/$i"; else sleep 0.1; fi
  done >"$dir/acknowledged$1"
}

# The wait time is longer than the test, so a missed change is not hidden by a query that times out.
watcher() { # NAME PARAMETERS: keeps the client agent's newest response about the service web in the file NAME
  local index=0 file=$dir/$1
  while :; do
    if curl -sf -D "$file.head" -o "$file.next" "http://127.0.0.5:8500/v1/health/service/web?index=$index&wait=10m$2"; then
      index=$(tr -d '\r' <"$file.head" | awk 'tolower($1) == "x-consul-index:" { print $2 }')
      mv "$file.next" "$file"
    else
      sleep 0.2
    fi
  done
}
register() { # PORT STATUS
  curl -sf -m 5 -X PUT http://127.0.0.2:8500/v1/catalog/register -d '{"Node": "external", "Address": "192.0.2.1",
    "Service": {"Service": "web", "Port": '"$1"'}, "Check": {"Name": "web", "ServiceID": "web", "Status": "'"$2"'"}}'
}
watched() { grep "\"Port\":$2[,}]" "$dir/$1" | grep -q "\"Status\":\"$3\""; } # NAME PORT STATUS
resolves() { # PORT STATUS
  local answer
  answer=$(dig +time=1 +tries=1 -p 8600 @127.0.0.5 web.service.consul SRV) || return
  case $2 in
    passing) grep -q "SRV.* $1 " <<<"$answer" ;;
    *) grep -Eq 'status: (NOERROR|NXDOMAIN)' <<<"$answer" && grep -q 'ANSWER: 0,' <<<"$answer" ;;
  esac
}
port=1000
check_changes() { # WHEN: moves the instance, fails it and lets it pass again
  port=$((port + 1))
  for status in passing critical passing; do
    within 30 register $port $status || fail "cannot register the service $1"
    for name in watch cached-watch; do
      within 15 watched $name $port $status || fail "the $name did not see port $port, $status $1: $(cat "$dir/$name")"
    done
    within 15 resolves $port $status || fail "DNS did not see port $port, $status $1"
  done
}

upgrade() { # ORDER N...
  dir=$root/$1-first
  mkdir "$dir"
  echo "$1 first"
  shift
  for n in 2 3 4 5; do agent "$old" $n; done
  for n in 2 3 4 5; do within 60 put $n ready yes || fail "agent $n (old version) is not accepting writes"; done
  within 60 healthy 2 || fail "the old cluster is not healthy"
  local agents=(2 3 4 5) replica=false result="an older server was rejected"
  if within 5 has_cluster_id 2; then
    agents+=(7) replica=true result="the read replica never voted"
    agent "$new" 7
    within 60 replica_votes false || fail "the read replica did not join the old cluster"
    if within 20 replica_votes true; then fail "the old leader promoted the read replica"; fi
  fi

  for n in "${agents[@]}"; do writer "$n" & writers+=($!); done
  watcher watch "" & watchers+=($!)
  watcher cached-watch "&cached" & watchers+=($!)
  check_changes "before the upgrade"
  for n in "$@"; do
    kill -TERM "${pid[$n]}"; wait "${pid[$n]}" || true
    agent "$new" "$n"
    within 60 put "$n" "upgraded/$n" yes || fail "agent $n is not accepting writes after the upgrade"
    within 60 healthy 2 || fail "the cluster is not healthy after upgrading agent $n"
    check_changes "after upgrading agent $n"
    if $replica; then within 10 replica_votes false || fail "the read replica is not a non-voter after upgrading agent $n"; fi
    echo "agent $n upgraded"
  done
  for n in 2 3 4; do within 60 has_cluster_id $n || fail "server $n has no cluster ID"; done
  kill "${writers[@]}"; wait "${writers[@]}" || true; writers=()

  sort "$dir"/acknowledged* >"$dir/all"
  for n in "${agents[@]}"; do
    curl -sf "http://127.0.0.$n:8500/v1/kv/load/?keys" | tr -d '[]" ' | tr ',' '\n' | sort >"$dir/found"
    lost=$(comm -23 "$dir/all" "$dir/found" | wc -l)
    [ "$lost" = 0 ] || fail "$lost of $(wc -l <"$dir/all") acknowledged keys are missing on agent $n"
  done

  if $replica; then
    if grep -q 'updating configuration.*AddVoter.*server-addr=127.0.0.7:' "$dir"/*.log; then fail "the read replica was promoted"; fi
  else
    agent "$old" 6
    sleep 5
    if put 6 old yes; then fail "an older server joined after the upgrade"; fi
  fi
  echo "ok: $(wc -l <"$dir/all") acknowledged keys, none lost; watches and DNS saw every change; $result"
  stop_cluster
}

for order in ${ORDER:-servers clients}; do
  case $order in
    servers) upgrade servers 4 3 2 5 ;;
    clients) upgrade clients 5 4 3 2 ;;
    *) echo "invalid ORDER $order; use servers or clients" >&2; exit 2 ;;
  esac
done
