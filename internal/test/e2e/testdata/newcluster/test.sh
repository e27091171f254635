#!/bin/sh
# usage: TestIntegrationRunbooks runs it. It sets up a cluster, and adds and removes hosts.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
run secure-cluster create-the-cluster
expect '^No problems found' ctl doctor -all
[ "$(ctl members | grep -c alive)" = 4 ] || fail "members: $(ctl members)"

ctl kv put greeting hello
expect 'lacks permission' on 10.0.0.4 ctl kv get greeting
ctl services register -name shop -port 80 -http-addr https://10.0.0.4:8501 -ca-file my-cluster/authority.pem -token-file my-cluster/secret/management.token
expect '^10.0.0.4$' on 10.0.0.4 dig +short @127.0.0.1 -p 8600 shop.service.consul
run secure-cluster configure-an-agent
on 10.0.0.4 'echo "service { name = \"api\" }" >/etc/ctl.d/api.hcl && systemctl reload-or-restart ctl'
expect '^10.0.0.4$' on 10.0.0.1 dig +short @127.0.0.1 -p 8600 api.service.consul
expect 'connection refused' ctl members -http-addr http://10.0.0.1:8500
# shellcheck disable=SC2016 # the shell of the host expands the variables
on 10.0.0.4 'test "$(stat -c %U:%G:%a /etc/ctl.d/secret.json)" = root:ctl:640' || fail "secret.json can be read by others"
# shellcheck disable=SC2016
[ "$(on 10.0.0.1 'stat -c %U "/proc/$(cat /run/ctl.pid)"')" = ctl ] || fail "the agent does not run as ctl"

ctl init -servers 10.0.0.4 other 2>/dev/null
expect '^server1: this host already has an agent from a different cluster' other/install.sh

run secure-cluster add-a-host
expect '^db .* alive ' ctl members
run secure-cluster remove-a-host
expect '^db .* left ' ctl members
if ctl acl token list -o table | grep 'Agent db'; then fail "the token of the removed host still exists"; fi

step "a host that joins with an invitation"
on 10.0.0.5 rm -r /var/lib/ctl /etc/ctl.d /usr/local/bin/ctl /etc/systemd/system/ctl.service
ctl init -add -clients db=10.0.0.5 my-cluster >added
invitation=$(sed -n 's/^  ctl init -join //p' added)
echo "$invitation" | on 10.0.0.5 "$(command -v ctl) init -join -"
expect '^db .* alive ' ctl members
expect 'has been used' ctl init -join "$invitation" again
expect '^No problems found' ctl doctor -all

step "new certificates without a restart"
on 10.0.0.1 cat /run/ctl.pid >before
run secure-cluster renew-the-certificates
expect 'loaded certificate' on 10.0.0.1 cat /run/ctl.log
on 10.0.0.1 cat /run/ctl.pid | cmp before || fail "server1 was restarted"
step "done"
