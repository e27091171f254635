#!/usr/bin/env bash
# usage: docker run|exec|stop|rm ...      runs containers from an unpacked image, in the network of the caller.
# The environment has the image: ROOT is its unpacked directory, and IMAGE_CMD, IMAGE_ENTRYPOINT and IMAGE_USER its settings.
# CONTAINERS is a directory for this host, with a log and a process for each container.
set -euo pipefail

# inside runs the words after "--" in the image. The words before it are the container's mounts, each HOST:CONTAINER.
# shellcheck disable=SC2016 # the inner shell expands them
inside='
set -e
user=$1 host=$2; shift 2
hostname "$host"
while [ "$1" != -- ]; do mount --bind "${1%%:*}" "$ROOT${1#*:}"; shift; done
shift
mount --bind /proc "$ROOT/proc"
mount --bind /dev "$ROOT/dev"
root=$ROOT
unset ROOT CONTAINERS IMAGE_CMD IMAGE_ENTRYPOINT IMAGE_USER
exec chroot --userspec="$user" --groups= "$root" "$@"'

verb=$1
shift
case $verb in
run)
  name='' user=$IMAGE_USER mounts=() variables=()
  while [[ $1 = -* ]]; do
    case $1 in
    -d | --net=host) ;;
    -p) shift ;; # the container has the network of the machine
    -e) variables+=("$2"); shift ;;
    -v) mounts+=("$2"); mkdir -p "${2%%:*}"; shift ;;
    --name=*) name=${1#*=} ;;
    --user=root) user=0:0 ;;
    *) echo "docker run: this test does not know $1" >&2; exit 125 ;;
    esac
    shift
  done
  shift # the name of the image
  read -ra command <<<"$IMAGE_CMD"
  [ $# -eq 0 ] || command=("$@")
  mkdir -p "$CONTAINERS/$name"
  cp -a "$ROOT/consul" "$CONTAINERS/$name/"
  env "${variables[@]}" setsid unshare --uts --mount sh -c "$inside" sh "$user" "$MACHINE" \
    "$CONTAINERS/$name/consul:/consul" "${mounts[@]}" -- "$IMAGE_ENTRYPOINT" "${command[@]}" >"$CONTAINERS/$name/log" 2>&1 </dev/null &
  echo $! >"$CONTAINERS/$name/pid"
  ;;
exec)
  pid=$(<"$CONTAINERS/$1/pid")
  shift
  nsenter --target "$pid" --uts --mount chroot --userspec="$IMAGE_USER" --groups= "$ROOT" "$@"
  ;;
stop | rm)
  signal=TERM
  [ "$1" != -f ] || { signal=KILL; shift; }
  pid=$(<"$CONTAINERS/$1/pid")
  if [ "$verb$signal" != rmTERM ]; then
    kill -s "$signal" "$pid"
    # A process without a parent that waits for it stays listed after its end, with state Z.
    while [ "$(ps -o state= -p "$pid" | tr -d Z)" ]; do sleep 0.1; done
  fi
  [ "$verb" = stop ] || rm -r "${CONTAINERS:?}/$1"
  ;;
*)
  echo "docker: this test does not know $verb" >&2
  exit 125
  ;;
esac
