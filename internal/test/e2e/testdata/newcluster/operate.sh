#!/bin/sh
# usage: TestIntegrationRunbooks runs it. It follows the guides from a new cluster to a restore. $NEXT is the binary to
# upgrade to, and has the version $NEXT_VERSION.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
run secure-cluster create-the-cluster
ctl kv put billing/secret 42
ctl services register -name billing -port 80

run tokens create-a-team-token
equal blue ctl kv get -context shop shop/color
denied ctl kv get -context shop billing/secret
denied ctl kv put -context shop shopping 1
denied ctl services register -context shop -name billing
denied ctl acl token create -context shop -policy-name global-management
denied ctl snapshot save -context shop denied.snap
expect billing ctl catalog services
equal shop ctl catalog services -context shop
ctl health service -context shop shop
equal 700 stat -c %a my-cluster/secret
step "the optional rules"
denied ctl lock -context shop shop/lock true
ctl acl policy create -name optional -rules 'session "web" { policy = "write" }
  service "shop-sidecar-proxy" { policy = "write" }'
ctl acl token create -policy-name team-shop -policy-name optional -o json --jq .SecretID >optional.token
ctl lock -context shop -token-file optional.token shop/lock true
ctl services register -context shop -token-file optional.token -name shop-sidecar-proxy

run tokens create-a-monitoring-token
monitor() { CTL_HTTP_TOKEN_FILE=my-cluster/secret/monitoring.token ctl "$@"; }
monitor health
monitor doctor -all
denied monitor kv get shop/color
denied monitor kv put shop/color red
denied monitor services register -name shop
denied monitor operator autopilot set-config -min-quorum 1
denied monitor acl token list
denied monitor snapshot save denied.snap
run tokens find-unused-tokens
run tokens list-and-revoke-tokens
if run tokens list-and-revoke-tokens | grep -F -f my-cluster/secret/shop.token; then fail "the list shows a secret"; fi

mkdir my-cluster/prometheus
mount -t tmpfs -o ro tmpfs my-cluster/prometheus
expect 'read-only file system' ctl init -prometheus my-cluster
umount my-cluster/prometheus
if ctl acl token list | grep Prometheus; then fail "a failed ctl init -prometheus has left a token"; fi
run monitoring set-up-prometheus
scraper=$(cat my-cluster/prometheus/dc1/secret.token)
expect '^consul_up 1$' curl -sS --cacert my-cluster/authority.pem -H "Authorization: Bearer $scraper" \
  https://10.0.0.4:8501/v1/ctl/metrics/health
echo '# edited' >>my-cluster/prometheus/alerts.yml
run monitoring set-up-prometheus
equal "$scraper" cat my-cluster/prometheus/dc1/secret.token
equal '# edited' tail -n 1 my-cluster/prometheus/alerts.yml
run monitoring configure-prometheus-manually
run monitoring plugins-and-scripts
run prometheus register-a-target
equal 403 curl -s -o /dev/null -w '%{http_code}' --cacert my-cluster/authority.pem https://10.0.0.1:8501/metrics
step "Prometheus"
mkdir prometheus
cp my-cluster/authority.pem my-cluster/secret/monitoring.token prometheus
{
  echo 'global: { scrape_interval: 1s }'
  cat "$GUIDES/monitoring/configure-prometheus-manually.1.yaml"
} >prometheus/prometheus.yml
prometheus --config.file=prometheus/prometheus.yml --storage.tsdb.path=prometheus/data --log.level=warn &
prometheus=$!
query() { curl -sS http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -r '.data.result[].value[1]'; }
expect '^4$' query 'sum(up{job="ctl"})'
# Debian's Prometheus has no consul_sd_configs, so this is the request that it would send. Package compat/apps runs the job.
expect /internal/metrics curl -sS --cacert prometheus/authority.pem \
  -H "Authorization: Bearer $(cat prometheus/monitoring.token)" 'https://10.0.0.1:8501/v1/health/service/web?stale&tag=metrics'

run backup-and-restore save-a-snapshot
run backup-and-restore schedule-snapshots
expect 'consul-dc1-.*\.snap$' find machines -path '*/lib/ctl/snapshots/*'
expect '^[0-9]' query 'time() - max(consul_snapshot_last_success) < 7200'
kill $prometheus
ctl kv put shop/color red

# The namespace has no Go build cache, so the test has run the real `make build` already.
# shellcheck disable=SC2016 # make expands it
printf 'build:\n\tinstall -D "$(NEXT)" bin/ctl\n' >Makefile
upgraded() { ctl members | grep -c "alive .*$NEXT_VERSION" || true; }
equal 0 upgraded
run rolling-upgrades build-the-new-version
for service in billing shop shop-sidecar-proxy web; do # a roll does not drain the last instance
  ctl services register -context dc1 -http-addr https://10.0.0.2:8501 -name $service
  ctl wait -timeout 30s "service/$service" passing=2
done
while :; do ctl kv put written/during-upgrade yes >/dev/null 2>>write-errors || echo >>failed-writes; sleep 0.5; done &
writer=$!
run rolling-upgrades upgrade-the-cluster
kill $writer
equal 4 upgraded
equal red ctl kv get -context shop shop/color
equal yes ctl kv get written/during-upgrade
# A write that is in flight when an agent stops may fail, but an outage would fail many.
[ ! -e failed-writes ] || [ "$(wc -l <failed-writes)" -le 3 ] || fail "writes failed: $(cat write-errors)"

run backup-and-restore restore-a-snapshot
equal blue ctl kv get -context shop shop/color
equal 42 ctl kv get billing/secret
expect 'No key exists' ctl kv get written/during-upgrade
monitor check

step "an upgrade to a binary that does not run fails, and leaves the server alone"
echo broken >bin/ctl
if (run rolling-upgrades upgrade-the-cluster 2) >upgrade.log 2>&1; then fail "the upgrade succeeded"; fi
drained=$(sed -n 's/^Node \(.*\) is left in maintenance mode.*/\1/p' upgrade.log)
ctl roll -abort --yes
ctl drain -undo "$drained"
for server in 1 2 3; do expect "$NEXT_VERSION" on "10.0.0.$server" ctl version; done
monitor check
step "done"
