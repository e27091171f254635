#!/bin/sh
# usage: TestIntegrationRunbooks runs it. It takes one cluster through the outages of disaster-recovery.md.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
run secure-cluster create-the-cluster
ctl kv put color green
recovered color green

step "two servers are stopped"
on 10.0.0.2 systemctl stop ctl
on 10.0.0.3 systemctl stop ctl
expect '^""$' curl -sS --cacert my-cluster/authority.pem https://10.0.0.1:8501/v1/status/leader
run disaster-recovery no-cluster-leader
ctl kv put color blue
recovered color blue

step "a majority continues from an old copy of a disk"
on 10.0.0.2 'systemctl stop ctl && cp -a /var/lib/ctl /var/lib/copy'
on 10.0.0.3 systemctl stop ctl
on 10.0.0.2 systemctl start ctl
expect Success ctl kv put newest write
for n in $(seq 10); do ctl kv put "filler/$n" x; done
on 10.0.0.1 systemctl stop ctl
on 10.0.0.2 'systemctl stop ctl && rm -r /var/lib/ctl && mv /var/lib/copy /var/lib/ctl && systemctl start ctl'
on 10.0.0.3 systemctl start ctl
# Both histories may begin with the same Raft term. Further elections make them differ, and make this one the newer.
for n in 1 2 3; do expect Success ctl operator raft transfer-leader; done
expect Success ctl kv put later write
expect 'No key exists' ctl kv get newest
on 10.0.0.1 systemctl start ctl
expect "another server's log conflicts with committed entries" on 10.0.0.1 cat /run/ctl.log
run disaster-recovery a-server-stops-to-avoid-data-loss
recovered newest write
equal write ctl kv get later

step "two servers are lost"
lose 10.0.0.2 10.0.0.3
run disaster-recovery recover-with-peersjson
equal blue ctl kv get color
ctl kv put color red
recovered color red
step "done"
