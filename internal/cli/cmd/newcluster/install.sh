#!/bin/sh
# Copies each host's files to it over SSH, installs them and starts the agent:
#
#   ./install.sh                  all hosts
#   ./install.sh server1 web      only the listed hosts
#
# The script is safe to run again. If a host fails, it continues with the next one and lists the
# failures at the end. The SSH user must be root or have passwordless sudo. Set SSH to customize the
# command, for example SSH="ssh -p 2222 -i key". If ctl is not installed on a host, the script copies
# the local ctl binary to it. Set CTL to copy a different binary.
set -eu
cd "$(dirname "$0")/machines"
if [ $# = 0 ]; then # servers first, so that clients can join immediately
  settings='*/ctl.d/ctl.json'
  # shellcheck disable=SC2046,SC2086 # host names contain no spaces
  set -- $(grep -l '"server": true' $settings | cut -d / -f 1) $(grep -L '"server": true' $settings | cut -d / -f 1)
fi
for name in "$@"; do
  [ -f "$name/host" ] || { echo "install.sh: unknown host $name. Known hosts:" * >&2; exit 1; }
done

# on HOST COMMAND: runs a command on a host.
on() {
  # shellcheck disable=SC2086 # SSH is a command with its options
  ${SSH:-ssh -o ConnectTimeout=10} "$@"
}
# unpack runs on the remote host and must not contain single quotes.
# shellcheck disable=SC2016 # the variables are expanded on the remote host
unpack='
  set -e
  dir=$(mktemp -d)
  trap "rm -rf \"$dir\"" EXIT
  trap "exit 1" HUP INT TERM
  tar -xof - -C "$dir"
  if [ "$(id -u)" = 0 ]; then sh "$dir/install.sh"; else sudo -n sh "$dir/install.sh"; fi'
# install_on NAME: installs the agent on a host.
install_on() {
  name=$1
  host=$(cat "$name/host")
  set -- -C "$name" .
  on "$host" 'command -v ctl >/dev/null || exit 3' </dev/null || {
    [ $? = 3 ] || { echo "install.sh: $name cannot be reached with ${SSH:-ssh} $host" >&2; return 1; }
    program=${CTL:-$(command -v ctl)} || { echo "install.sh: ctl is not installed on $name, and no local binary was found to copy; set CTL to its path" >&2; return 1; }
    [ "$(basename "$program")" = ctl ] || { echo "install.sh: the binary $program must be named ctl" >&2; return 1; }
    set -- "$@" -C "$(cd "$(dirname "$program")" && pwd)" ctl
  }
  # -h copies ctl even if it is a link. -o makes the SSH user own the files; otherwise they would belong to whichever
  # remote user has the same UID as the local user.
  COPYFILE_DISABLE=1 tar -chf - "$@" | on "$host" "exec sh -c '$unpack'" # the login shell might not be POSIX (fish, for example)
}

failed=
for name in "$@"; do
  install_on "$name" || failed="$failed $name"
done
[ -z "$failed" ] || { echo "install.sh: installation failed on:$failed. Fix the problem, then run install.sh$failed" >&2; exit 1; }
