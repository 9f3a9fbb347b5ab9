#!/bin/sh
# The data goes with dpkg --purge only, and the backups never. The user stays: files elsewhere may belong to it.
set -e
[ "$1" != purge ] || rm -rf /var/lib/revokd
[ ! -d /run/systemd/system ] || systemctl daemon-reload
