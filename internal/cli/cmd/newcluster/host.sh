#!/bin/sh
# Installs the agent of one machine and starts it. Run it as root on that machine. It can be
# repeated: an agent that runs loads new certificates and tokens without a restart.
set -eu
cd "$(dirname "$0")"
name=$(cat name)
fail() {
  echo "$name: $*" >&2
  exit 1
}
[ "$(id -u)" = 0 ] || fail "run install.sh as root"
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin # sudo and su may remove them

authority=/etc/ctl.d/tls/authority.pem
if [ -n "$(ls -A /var/lib/ctl 2>/dev/null)" ] && [ "$(cat ctl.d/tls/authority.pem)" != "$(cat $authority 2>/dev/null)" ]; then
  fail "this machine has an agent of another cluster. If you do not need its data, stop it, delete /etc/ctl.d and /var/lib/ctl, and repeat this"
fi

if ! program=$(command -v ctl); then
  copy=${CTL:-./ctl}
  [ -f "$copy" ] || fail "this machine has no ctl: install it and repeat this"
  program=/usr/local/bin/ctl
  install -D -m 755 "$copy" "$program" # before it is tried: programs may be forbidden in the directory of the copy
  "$program" version >/dev/null 2>&1 || {
    rm "$program"
    fail "this machine has no ctl, and the one of your machine does not run here: install ctl and repeat this"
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
"$program" validate -quiet /etc/ctl.d || fail "the files in /etc/ctl.d are not valid, and the agent has not loaded them"

if [ ! -d /run/systemd/system ]; then
  echo "$name: installed. This machine has no systemd: run as the user ctl: $program agent -config-dir=/etc/ctl.d"
  exit
fi
if ! systemctl cat ctl.service >/dev/null 2>&1; then
  sed "s|/usr/bin/ctl|$program|" ctl.service >/etc/systemd/system/ctl.service
  systemctl daemon-reload
fi
systemctl enable --quiet ctl
systemctl reload-or-restart ctl
echo "$name: installed, and the agent runs"
