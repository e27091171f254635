#!/bin/sh
# usage: TestIntegrationAlerts runs it. Prometheus scrapes two datacenters with the files from `ctl init -prometheus`
# while the script injects a fault for each alert. $MONITORING is the directory configs/monitoring.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
(cd "$MONITORING" && promtool check rules alerts.yml && promtool test rules alerts_test.yml)

query() {
  curl -sS http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -r '.error // .data.result[].value[1]'
}
# list QUERY prints "= ALERT DATACENTER SUBJECT, ..." for the alerts that a query returns.
list() {
  curl -sS http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -r '[.data.result[].metric |
    [.alertname, .datacenter, .node, .service_name, .prefix | values] | join(" ")] | sort | "= " + join(", ")'
}
# fires ALERT... waits until exactly these alerts are firing, apart from those that $except removes.
fires() {
  wanted=$(printf '%s\n' "$@" | LC_ALL=C sort | sed '$!s/$/,/' | paste -s -d ' ')
  await "^= $wanted\$" list "ALERTS{alertstate=\"firing\"} ${except:-}"
}
# await is like expect, but polls less often and for longer.
await() {
  text=$1
  shift
  for _ in $(seq 240); do
    "$@" >out 2>&1 || true
    if grep -q -e "$text" out; then return; fi
    sleep 0.5
  done
  fail "$* does not print \"$text\" but: $(cat out)"
}
crash() { on "$1" signal=KILL systemctl stop ctl; }

step "dc1 has three servers and a client that is added later"
for n in 1 2 3 4 5; do on "10.0.0.$n" mount -t tmpfs -o size=256m tmpfs /var/lib; done
ctl init -servers 10.0.0.1,10.0.0.2,10.0.0.3 -prometheus dc1
cmp "$MONITORING/alerts.yml" dc1/prometheus/alerts.yml || fail "the embedded rules are out of date; run go generate"
promtool check config dc1/prometheus/prometheus.yml
dc1/install.sh
export CTL_HTTP_ADDR=https://10.0.0.1:8501 CTL_CACERT="$dir/dc1/authority.pem"
export CTL_HTTP_TOKEN_FILE="$dir/dc1/secret/management.token"
expect Success ctl kv put config/color blue
scraper() { CTL_HTTP_TOKEN_FILE=dc1/prometheus/dc1/secret.token ctl "$@"; }
denied scraper kv get config/color
denied scraper services register -name shop
denied scraper operator autopilot get-config
denied scraper acl token list

step "dc2 is a secondary datacenter with one server"
ctl init -datacenter dc2 -servers 10.0.0.5 -prometheus dc2
cp dc1/authority.pem dc2
cp dc1/secret/authority-key.pem dc2/secret
ctl init -renew dc2
cp dc1/authority.pem dc1/prometheus/dc1/secret.token dc2/prometheus/dc2
jq '.acl.tokens |= {agent: .initial_management, replication: .initial_management} | .acl.enable_token_replication = true |
  .primary_datacenter = "dc1" | .retry_join_wan = ["10.0.0.1"] | .kv_mirrors = [{datacenter: "dc1", prefix: "config/"}]' \
  dc1/machines/server1/ctl.d/secret.json >dc2/machines/server1/ctl.d/secret.json
dc2/install.sh
cp -r dc2/prometheus/dc2 dc1/prometheus
sed '1,/^scrape_configs:/d' dc2/prometheus/prometheus.yml >>dc1/prometheus/prometheus.yml
promtool check config dc1/prometheus/prometheus.yml

# Only the durations change. Agents update their gauges every 10 s, so an alert must outlast one update.
sed -i 's/_interval: 15s/_interval: 1s/' dc1/prometheus/prometheus.yml
sed -i 's/ for: .*/ for: 12s/; s/keep_firing_for: .*/keep_firing_for: 1s/' dc1/prometheus/alerts.yml
sed -i '/alert: CtlNoTargets/,/ for: /s/12s/1s/' dc1/prometheus/alerts.yml # depends on no gauge
prometheus --config.file=dc1/prometheus/prometheus.yml --storage.tsdb.path=tsdb --log.level=warn &
ctl init -add -clients web=10.0.0.4 dc1 >/dev/null
dc1/install.sh web
echo '{"Name": "shop", "Check": {"TTL": "1h", "Status": "passing"}}' >shop.json
agent() { curl -fsS --cacert "$CTL_CACERT" -H "X-Consul-Token: $(cat "$CTL_HTTP_TOKEN_FILE")" -X PUT "$@"; }
expect '^web .* alive ' ctl members
agent -d @shop.json https://10.0.0.1:8501/v1/agent/service/register
await 'Registered' ctl services register -http-addr https://10.0.0.4:8501 -name billing

step "at rest"
await '^9$' query 'sum(up)'
await '^1$' query 'consul_autopilot_failure_tolerance{datacenter="dc1"} > 0'
await '^0$' query 'max(consul_leader_replication_failing) + max(consul_kv_mirror_failing)'
await '^= $' list ALERTS
rest=$(date +%s)

step "backups, and a leader change"
for n in 1 2 3 5; do
  on "10.0.0.$n" 'cat >/etc/ctl.d/snapshots.hcl' <<'END'
snapshot_agent {
  snapshot { interval = "2s" }
  local_storage { path = "/var/lib/ctl/snapshots" }
}
END
  on "10.0.0.$n" systemctl reload ctl
done
await '^2$' query 'count(consul_snapshot_last_success > 0)'
# The alert for this fault takes more than 30 s.
on 10.0.0.5 'mount -t tmpfs -o ro tmpfs /var/lib/ctl/snapshots'
ctl operator raft transfer-leader
changed=$(date +%s)

step "every query of the dashboard returns a number"
for datacenter in dc1 dc2; do
  expect Success ctl kv put -datacenter $datacenter size 1 # write latency is NaN without recent writes
  # shellcheck disable=SC2016 # these are Grafana's variables
  jq -r '.panels[].targets[]?.expr' "$MONITORING/dashboard.json" |
    sed 's/$datacenter/'$datacenter'/g; s/$node/.*/g; s/$__rate_interval/1m/g' >queries
  [ "$(wc -l <queries)" -ge 20 ] || fail "the dashboard has only these queries: $(cat queries)"
  while read -r expression; do await '^[0-9][-+.0-9e]*$' query "$expression"; done <queries
done

step "no alert has fired"
await '^[0-9]' query "vector(time()) > $changed + 14"
equal '= ' list "last_over_time(ALERTS{alertstate=\"firing\"}[$((changed + 14 - rest))s] @ $((changed + 14)))"

step "a failing backup target, a full disk, a short-lived certificate, a failing check and a stopped server"
on 10.0.0.4 fallocate -l 240M /var/lib/filler
ctl tls cert create -client -days 5 -ca dc1/authority.pem -key dc1/secret/authority-key.pem -additional-ipaddress 10.0.0.4
on 10.0.0.4 "cat $dir/dc1-client-consul-0-key.pem >/etc/ctl.d/tls/agent-key.pem &&
  cat $dir/dc1-client-consul-0.pem >/etc/ctl.d/tls/agent.pem"
agent https://10.0.0.1:8501/v1/agent/check/fail/service:shop
on 10.0.0.3 systemctl stop ctl
await '^= CtlCertificateExpiring dc1 web, CtlDiskNearlyFull dc1 web$' list 'ALERTS{node="web", alertname!="CtlAgentDown"}'

step "a client leaves with the only instance of a service"
on 10.0.0.4 systemctl stop ctl
await '^0$' query 'count(consul_catalog_service_node_healthy{service_name="billing"}) or vector(0)'
set -- "CtlBackupTooOld dc2" "CtlDiskNearlyFull dc1 web" "CtlCertificateExpiring dc1 web" \
  "CtlAgentDown dc1 server3" "CtlAgentDown dc1 web"
fires "$@" "CtlServiceDown dc1 shop" "CtlServiceDown dc1 billing" "CtlNoFailureTolerance dc1"

step "dc1 loses quorum, and dc2 is cut off with a new leader that has never replicated"
crash 10.0.0.2
on 10.0.0.5 ip route add blackhole 10.0.0.1
crash 10.0.0.5
on 10.0.0.5 systemctl start ctl
except='unless ALERTS{alertname="CtlBackupTooOld", datacenter="dc1"}' # follows some time after the loss of the leader
# The remaining server is not among the agents that are down: it can be scraped without a leader.
fires "$@" "CtlAgentDown dc1 server2" "CtlNoLeader dc1" "CtlServiceHealthUnknown dc1" \
  "CtlReplicationStalled dc2" "CtlKVMirrorStalled dc2 config/"

step "no targets"
for file in dc1/prometheus/*/targets.json; do echo '[]' >"$file"; done
await CtlNoTargets list 'ALERTS{alertstate="firing"}'

step "every alert has fired"
equal "$(grep -c -e '- alert:' "$MONITORING/alerts.yml")" \
  query 'count(group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1h])))'
step "done"
