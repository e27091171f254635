#!/bin/sh
# usage: TestIntegrationRunbooks runs it. It recovers a single server whose Raft log is corrupt.
# shellcheck source=cluster.sh
. "$SOURCES/cluster.sh"
step "the commands that ctl init prints"
ctl init -servers 10.0.0.1 my-cluster 2>next
grep -e '^  /.*/install.sh$' -e '^  ctl [cw]' next >commands
sh -e commands
expect '^No problems found' ctl doctor -all
for n in 1 2 3 4; do ctl kv put "filler/$n" "$(seq 3000)"; done
ctl kv put color green
run backup-and-restore save-a-snapshot

on 10.0.0.1 systemctl stop ctl
for log in machines/10.0.0.1/lib/ctl/raft/wal/*.wal; do
  printf corrupt | dd of="$log" bs=1 seek=20000 conv=notrunc
done
on 10.0.0.1 systemctl start ctl
expect 'corrupt' on 10.0.0.1 cat /run/ctl.log
run disaster-recovery corrupt-log-on-a-single-server
equal green ctl kv get color
ctl kv put color red
step "done"
