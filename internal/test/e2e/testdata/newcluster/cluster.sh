# shellcheck shell=sh
# Creates hosts and installs a cluster from `ctl init` on them. The tests beside this file source it; they run as root,
# in an empty directory and namespaces of their own.
#
# The hosts 10.9.0.1 to 10.9.0.5 are processes with their own network, /etc, /run, /var/lib and
# /usr/local/bin. Their temporary directories are mounted noexec. The operator's host,
# 10.9.0.254, is this script. It has the only ctl.
set -eu
began=$(date +%s)
dir=$PWD
step() { echo "--- $(($(date +%s) - began)) s: $*"; }
fail() {
  echo "FAILED: $*"
  for log in machines/*/run/ctl.log; do
    echo "--- $log"
    tail -n 30 "$log"
  done
  exit 1
}
# expect TEXT COMMAND...: repeats the command until it prints the text.
expect() {
  text=$1
  shift
  n=0
  until "$@" >out 2>&1; grep -q -e "$text" out; do
    n=$((n + 1))
    [ $n -lt 300 ] || fail "$* does not print \"$text\" but: $(cat out)"
    sleep 0.1
  done
}

ip link set lo up
ip link add br0 type bridge
ip addr add 10.9.0.254/24 dev br0
ip link set br0 up
for n in 1 2 3 4 5; do
  machine=$dir/machines/10.9.0.$n
  mkdir -p "$machine/etc" "$machine/run/systemd/system" "$machine/run/tmp" "$machine/lib" "$machine/bin"
  cp -a /etc/. "$machine/etc"
  rm -rf "$machine/etc/ctl.d"
  cp "$SOURCES/systemctl" "$machine/bin"
  # shellcheck disable=SC2016 # the shell of the host expands the variables
  unshare --net --mount sh -c '
    mount --bind "$0/lib" /var/lib && mount --bind "$0/bin" /usr/local/bin && mount --bind "$0/etc" /etc
    mount --bind "$0/run" /run && mount -t tmpfs -o noexec tmpfs /run/tmp && touch "$0/ready" && exec sleep infinity' "$machine" </dev/null >/dev/null &
  echo $! >"$machine/pid"
done
for n in 1 2 3 4 5; do
  machine=$dir/machines/10.9.0.$n
  until [ -e "$machine/ready" ]; do sleep 0.05; done
  pid=$(cat "$machine/pid")
  ip link add "port$n" type veth peer name eth0 netns "$pid"
  ip link set "port$n" master br0 up
  nsenter -t "$pid" -n sh -c "ip link set lo up; ip addr add 10.9.0.$n/24 dev eth0; ip link set eth0 up"
done
export SSH="sh $SOURCES/ssh $dir/machines"
on() { $SSH "$@"; }

step "ctl init"
ctl init -servers 10.9.0.1,10.9.0.2,10.9.0.3 -clients web=10.9.0.4 cluster 2>next
cat next
grep '^  /.*/install.sh$' next | sh -e
grep '^  ctl [cw]' next | sh -e
expect '^No problems found' ctl doctor -all
cat out
