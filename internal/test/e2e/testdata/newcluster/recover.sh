#!/bin/sh
# usage: TestIntegrationRunbooks runs it. It rebuilds a cluster that has lost its quorum, while clients use a client
# agent. The restore is delayed by $DELAY seconds.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
run secure-cluster create-the-cluster
client=10.0.0.4
root=$(cat my-cluster/secret/management.token)
# api TOKEN PATH [OPTION...] sends a request to the client agent.
api() {
  token=$1 path=$2
  shift 2
  curl -sS -m 60 --cacert my-cluster/authority.pem -H "X-Consul-Token: $token" "$@" "https://$client:8501/v1/$path"
}
register() { api "$root" catalog/register -X PUT -d '{"Node":"external","Address":"'"$1"'","Service":{"Service":"db"}}' >/dev/null; }
lookup() { on $client dig +short @127.0.0.1 -p 8600 "$1.service.consul" | grep . || echo none; }
authorize() {
  api "$team" agent/connect/authorize -X POST -d '{"Target":"db","ClientCertURI":"spiffe://'"$domain"'/ns/default/dc/dc1/svc/shop"}'
}
# watch FILE PATH repeats a blocking query like a client that never expects an index to decrease.
watch() {
  index=1
  while :; do
    if api "$team" "$2&wait=30s&index=$index" -f -D "$1.head" -o "$1.body" 2>/dev/null; then
      next=$(tr -d '\r' <"$1.head" | sed -n 's/^x-consul-index: //ip')
      [ "$next" -le "$index" ] || { index=$next && cp "$1.body" "$1"; }
    fi
    sleep 0.1
  done
}
# within10 WHAT fails if more than 10 s have passed since $since.
within10() {
  took=$(($(date +%s%3N) - since))
  step "$1 after $took ms"
  [ $took -le 10000 ] || fail "$1 after $took ms, want at most 10 s"
}

step "data, and clients that watch it"
team=$(ctl acl policy create -name team -rules 'key_prefix "" { policy = "read" } service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }' >/dev/null &&
  ctl acl token create -policy-name team -o json --jq .SecretID)
for n in $(seq 200); do echo "url = https://$client:8501/v1/kv/filler/$n"; done | api "$root" kv/filler/0 -X PUT -K - >/dev/null
ctl kv put app/color green
register 10.1.0.1
ctl intention create -allow shop db
api "$team" agent/service/register -X PUT -d '{"Name":"shop"}'
domain=$(api "$team" connect/ca/roots | jq -r .TrustDomain)
touch key health
watch key 'kv/app/color?raw' &
watch health 'health/service/db?cached' &
expect '^green$' cat key
expect 10.1.0.1 cat health
expect '^10.1.0.1$' lookup db
expect "^$client$" lookup shop
expect '"Authorized": *true' authorize

step "two servers are lost"
lose 10.0.0.2 10.0.0.3
run disaster-recovery quorum-is-permanently-lost 1
run disaster-recovery quorum-is-permanently-lost 2
sleep "$DELAY"
run disaster-recovery quorum-is-permanently-lost 3

since=$(date +%s%3N)
expect '^10.1.0.1$' lookup db
expect "^$client$" lookup shop
expect '"Authorized": *true' authorize
within10 "DNS and intentions have the restored data"
ctl kv put app/color red
register 10.1.0.2
ctl intention create -replace -deny shop db
expect '^red$' cat key
expect 10.1.0.2 cat health
expect '^10.1.0.2$' lookup db
expect '"Authorized": *false' authorize
within10 "watchers, DNS and intentions follow new writes"
expect '^No problems found' ctl doctor -all
step "done"
