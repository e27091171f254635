#!/bin/sh
# Installs and starts the agent on one host. Run it as root on that host. It is safe to run
# again: a running agent loads new certificates and tokens without a restart.
set -eu
cd "$(dirname "$0")"
name=$(cat name)
fail() {
  echo "$name: $*" >&2
  exit 1
}
[ "$(id -u)" = 0 ] || fail "run install.sh as root"
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin # sudo and su can drop these from PATH

authority=/etc/ctl.d/tls/authority.pem
if [ -n "$(ls -A /var/lib/ctl 2>/dev/null)" ] && [ "$(cat ctl.d/tls/authority.pem)" != "$(cat $authority 2>/dev/null)" ]; then
  fail "this host already has an agent from a different cluster. If you do not need its data, stop the agent, delete /etc/ctl.d and /var/lib/ctl, and try again"
fi

if ! program=$(command -v ctl); then
  copy=${CTL:-./ctl}
  [ -f "$copy" ] || fail "ctl is not installed on this host; install it and try again"
  program=/usr/local/bin/ctl
  install -D -m 755 "$copy" "$program" # install before testing it: the source directory might be mounted noexec
  "$program" version >/dev/null 2>&1 || {
    rm "$program"
    fail "ctl is not installed on this host, and the copied binary does not run here; install ctl and try again"
  }
fi

# The package creates the same user.
getent group ctl >/dev/null ||
  if command -v groupadd >/dev/null; then groupadd --system ctl; else addgroup -S ctl; fi
getent passwd ctl >/dev/null ||
  if command -v useradd >/dev/null; then
    useradd --system --gid ctl --home-dir /var/lib/ctl --no-create-home --shell /usr/sbin/nologin ctl
  else # Alpine Linux
    adduser -S -D -H -h /var/lib/ctl -s /sbin/nologin -G ctl ctl
  fi
install -d -o root -g ctl -m 750 /etc/ctl.d /etc/ctl.d/tls
install -d -o ctl -g ctl -m 750 /var/lib/ctl
for file in ctl.d/*.json ctl.d/tls/*.pem; do
  install -o root -g ctl -m 640 "$file" "/etc/$file"
done
"$program" validate -quiet /etc/ctl.d || fail "the configuration in /etc/ctl.d is invalid and was not loaded"

if [ ! -d /run/systemd/system ]; then
  echo "$name: installed. systemd was not found, so start the agent yourself as user ctl: $program agent -config-dir=/etc/ctl.d"
  exit
fi
if ! systemctl cat ctl.service >/dev/null 2>&1; then
  sed "s|/usr/bin/ctl|$program|" ctl.service >/etc/systemd/system/ctl.service
  systemctl daemon-reload
fi
systemctl enable --quiet ctl
systemctl reload-or-restart ctl
echo "$name: installed; the agent is running"
