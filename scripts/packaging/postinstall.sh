#!/bin/sh
# usage: run by the package manager after the files are installed. It does not enable or start the service, because
# /etc/ctl.d must be configured first.
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
