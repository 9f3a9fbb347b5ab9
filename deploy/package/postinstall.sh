#!/bin/sh
# dpkg says "configure" and, after an upgrade, the former version; rpm how many versions there are.
set -e
case "$1$2" in
configure | 1) echo "revokd: say in /etc/revokd/config.yaml who signs your tokens, then: systemctl enable --now revokd revokd-backup.timer" ;;
esac
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  systemctl try-restart revokd.service || true # systemd goes on trying
fi
