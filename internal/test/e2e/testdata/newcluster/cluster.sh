# shellcheck shell=sh
# Creates the hosts of docs/how-to/secure-cluster.md. The tests beside this file source it; they run as root,
# in an empty directory and namespaces of their own.
#
# The hosts 10.0.0.1 to 10.0.0.5 are processes with their own network, /etc, /run, /var/lib and
# /usr/local/bin. Their temporary directories are mounted noexec. The operator's host,
# 10.0.0.254, is this script. It has the only ctl.
set -eu
began=$(date +%s)
dir=$PWD
step() { echo "--- $(($(date +%s) - began)) s: $*"; }
fail() {
  echo "FAILED: $*"
  exit 1
}
trap '[ $? = 0 ] || tail -n 30 "$dir"/machines/*/run/ctl.log' EXIT
# expect TEXT COMMAND...: repeats the command until it prints the text.
expect() {
  text=$1
  shift
  n=0
  until "$@" >out 2>&1; grep -q -e "$text" out; do
    n=$((n + 1))
    [ $n -lt 600 ] || fail "$* does not print \"$text\" but: $(cat out)"
    sleep 0.1
  done
}

ip link set lo up
ip link add br0 type bridge
ip addr add 10.0.0.254/24 dev br0
ip link set br0 up
for n in 1 2 3 4 5; do
  machine=$dir/machines/10.0.0.$n
  mkdir -p "$machine/etc" "$machine/run/systemd/system" "$machine/run/tmp" "$machine/lib" "$machine/bin"
  cp -a /etc/. "$machine/etc"
  rm -rf "$machine/etc/ctl.d"
  install "$SOURCES/systemctl" "$SOURCES/sudo" "$machine/bin"
  # shellcheck disable=SC2016 # the shell of the host expands the variables
  unshare --net --mount sh -c '
    mount --bind "$0/lib" /var/lib && mount --bind "$0/bin" /usr/local/bin && mount --bind "$0/etc" /etc
    mount --bind "$0/run" /run && mount -t tmpfs -o noexec tmpfs /run/tmp && touch "$0/ready" && exec sleep infinity' "$machine" </dev/null >/dev/null &
  echo $! >"$machine/pid"
done
for n in 1 2 3 4 5; do
  machine=$dir/machines/10.0.0.$n
  until [ -e "$machine/ready" ]; do sleep 0.05; done
  pid=$(cat "$machine/pid")
  ip link add "port$n" type veth peer name eth0 netns "$pid"
  ip link set "port$n" master br0 up
  nsenter -t "$pid" -n sh -c "ip link set lo up; ip addr add 10.0.0.$n/24 dev eth0; ip link set eth0 up"
done
# on HOST COMMAND runs a command as root.
on() { enter-host "$@"; }
export MACHINES="$dir/machines" PATH="$dir/tools:$PATH"
mkdir tools
install "$SOURCES/ssh" "$SOURCES/enter-host" tools

# run PAGE SECTION [BLOCK] runs the sh blocks of a section of a guide in this shell, as if they were pasted into it. A
# command that fails ends the test.
run() {
  for block in "$GUIDES/$1/$2".${3:-*}.sh; do
    step "${block#"$GUIDES"/}"
    # shellcheck disable=SC1090 # the test extracts it
    . "$block"
  done
}
# denied COMMAND... fails unless ACLs deny the command.
denied() {
  if "$@" >out 2>&1 || ! grep -qi -e 'permission denied' -e 'lacks' out; then fail "$* was not denied: $(cat out)"; fi
}
# equal WANT COMMAND... fails unless the command succeeds at the first attempt and prints WANT.
equal() {
  want=$1
  shift
  got=$("$@") || fail "$*: $got"
  [ "$got" = "$want" ] || fail "$* prints \"$got\", want \"$want\""
}
# lose HOST... turns hosts into new ones, without an agent, its data or its files.
lose() {
  for lost; do
    # shellcheck disable=SC2016 # the shell of the host expands it
    on "$lost" 'kill -9 "$(cat /run/ctl.pid)" &&
      rm -r /run/ctl.pid /var/lib/ctl /etc/ctl.d /usr/local/bin/ctl /etc/systemd/system/ctl.service'
  done
}
# recovered KEY VALUE waits until three servers vote and each has the value.
recovered() {
  expect '3 of 3 servers' ctl check -cluster
  for server in 1 2 3; do
    expect "^$2$" ctl kv get -stale -context dc1 -http-addr "https://10.0.0.$server:8501" "$1"
  done
}
