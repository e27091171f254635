#!/bin/sh
# usage: run by the package manager after the files are installed. It does not enable or start the service, because
# /etc/ctl.d must be configured first. After an upgrade, it restarts a running agent without leaving the cluster.
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

# On an upgrade, rpm passes the number of installed versions, and deb and apk pass the old version as $2.
[ "${1:-}" = 2 ] || [ -n "${2:-}" ] || exit 0
if [ -x /usr/sbin/policy-rc.d ] && ! /usr/sbin/policy-rc.d ctl restart; then exit 0; fi
pid=0
if [ -d /run/systemd/system ]; then
  pid=$(systemctl show --property=MainPID ctl.service | cut -d= -f2)
  restart="systemctl restart ctl.service"
elif [ -d /run/openrc ] && rc-service --quiet ctl status; then
  pid=$(cat /run/openrc/options/ctl/child_pid) || pid=0
  restart="rc-service ctl restart"
fi
[ "${pid:-0}" -gt 0 ] || exit 0
if ! /usr/bin/ctl validate -quiet /etc/ctl.d; then
  echo "ctl: the agent still runs the old version because /etc/ctl.d is invalid; fix it and run: $restart" >&2
  exit 0
fi

kill -USR2 "$pid" || true
for _ in $(seq 100); do
  [ -e "/proc/$pid" ] || break
  sleep 0.1
done
if [ -e "/proc/$pid" ]; then
  # An older version ignores SIGUSR2. By default, SIGTERM makes a server transfer leadership but a client agent leave.
  if [ -d /var/lib/ctl/raft ]; then kill -TERM "$pid" || true; else kill -KILL "$pid" || true; fi
fi
$restart || echo "ctl: the agent failed to restart; check its log and run: $restart" >&2
