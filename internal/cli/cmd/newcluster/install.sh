#!/bin/sh
# Copies the files of each machine to it by ssh, installs them there, and starts the agent:
#
#   ./install.sh                  all machines
#   ./install.sh server1 web      only these
#
# It can be repeated. If a machine fails, it goes on with the next one, and lists the failed ones
# at the end. The user of ssh must be root, or able to use sudo without a password. SSH may contain
# another command, such as SSH="ssh -p 2222 -i key". A machine without ctl gets the program CTL, by
# default the ctl of this machine.
set -eu
cd "$(dirname "$0")/machines"
if [ $# = 0 ]; then # servers first, so that clients can join at once
  settings='*/ctl.d/ctl.json'
  # shellcheck disable=SC2046,SC2086 # names of machines have no spaces
  set -- $(grep -l '"server": true' $settings | cut -d / -f 1) $(grep -L '"server": true' $settings | cut -d / -f 1)
fi
for name in "$@"; do
  [ -f "$name/host" ] || { echo "install.sh: there is no machine $name. The machines are:" * >&2; exit 1; }
done

# on HOST COMMAND: runs a command on a machine.
on() {
  # shellcheck disable=SC2086 # SSH is a command with its options
  ${SSH:-ssh -o ConnectTimeout=10} "$@"
}
# unpack runs on the other machine, and must not contain single quotes.
# shellcheck disable=SC2016 # the variables are those of that machine
unpack='
  set -e
  dir=$(mktemp -d)
  trap "rm -rf \"$dir\"" EXIT
  trap "exit 1" HUP INT TERM
  tar -xof - -C "$dir"
  if [ "$(id -u)" = 0 ]; then sh "$dir/install.sh"; else sudo -n sh "$dir/install.sh"; fi'
# install_on NAME: installs the agent of a machine.
install_on() {
  name=$1
  host=$(cat "$name/host")
  set -- -C "$name" .
  on "$host" 'command -v ctl >/dev/null || exit 3' </dev/null || {
    [ $? = 3 ] || { echo "install.sh: $name cannot be reached with ${SSH:-ssh} $host" >&2; return 1; }
    program=${CTL:-$(command -v ctl)} || { echo "install.sh: $name has no ctl, and this machine has none to copy: set CTL" >&2; return 1; }
    [ "$(basename "$program")" = ctl ] || { echo "install.sh: the file $program must have the name ctl" >&2; return 1; }
    set -- "$@" -C "$(cd "$(dirname "$program")" && pwd)" ctl
  }
  # -h copies ctl even if it is a link. -o gives the files to the user of ssh: they would otherwise belong to whichever
  # user of that machine has the number of this machine's user.
  COPYFILE_DISABLE=1 tar -chf - "$@" | on "$host" "exec sh -c '$unpack'" # the user's own shell may be another one, such as fish
}

failed=
for name in "$@"; do
  install_on "$name" || failed="$failed $name"
done
[ -z "$failed" ] || { echo "install.sh: not installed:$failed. Correct the cause, and run install.sh$failed" >&2; exit 1; }
