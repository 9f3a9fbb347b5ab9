#!/bin/sh
# dpkg says "remove" or "upgrade"; rpm how many versions remain.
set -e
case "$1" in
remove | 0) [ ! -d /run/systemd/system ] || systemctl disable --now revokd-backup.timer revokd.service ;;
esac
