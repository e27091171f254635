#!/bin/sh
# usage: TestIntegrationNewCluster runs it.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
step "a secure cluster of four agents"
[ "$(ctl members | grep -c alive)" = 4 ] || fail "members: $(ctl members)"

ctl kv put greeting hello
expect 'lacks permission' on 10.9.0.4 ctl kv get greeting
ctl services register -name shop -port 80 -http-addr https://10.9.0.4:8501 -ca-file cluster/authority.pem -token-file cluster/secret/management.token
expect '^10.9.0.4$' on 10.9.0.4 dig +short @127.0.0.1 -p 8600 shop.service.consul
accessor=$(ctl acl token list -o json --jq '.[] | select(.Description == "Agent web").AccessorID')
ctl acl token update -accessor-id "$accessor" -append-service-identity api >/dev/null
on 10.9.0.4 'echo "service { name = \"api\" }" >/etc/ctl.d/api.hcl && systemctl reload-or-restart ctl'
expect '^10.9.0.4$' on 10.9.0.1 dig +short @127.0.0.1 -p 8600 api.service.consul
expect 'connection refused' ctl members -http-addr http://10.9.0.1:8500
# shellcheck disable=SC2016 # the shell of the host expands the variables
on 10.9.0.4 'test "$(stat -c %U:%G:%a /etc/ctl.d/secret.json)" = root:ctl:640' || fail "secret.json can be read by others"
# shellcheck disable=SC2016
[ "$(on 10.9.0.1 'stat -c %U "/proc/$(cat /run/ctl.pid)"')" = ctl ] || fail "the agent does not run as ctl"

ctl init -servers 10.9.0.4 other 2>/dev/null
expect '^server1: this host already has an agent from a different cluster' other/install.sh

step "a machine that joins with an invitation"
ctl init -add -clients db=10.9.0.5 cluster >added
invitation=$(sed -n 's/^  ctl init -join //p' added)
echo "$invitation" | on 10.9.0.5 "$(command -v ctl) init -join -"
expect '^db .* alive ' ctl members
expect 'has been used' ctl init -join "$invitation" again
expect '^No problems found' ctl doctor -all

step "new certificates without a restart"
on 10.9.0.1 cat /run/ctl.pid >before
ctl init -renew cluster
cluster/install.sh server1
expect 'loaded certificate' on 10.9.0.1 cat /run/ctl.log
on 10.9.0.1 cat /run/ctl.pid | cmp before || fail "server1 was restarted"
step "done"
