# The Debian package and the RPM: `make dist`. They leave a user, its directories, a unit
# that needs one line in config.yaml, and a timer for backups.
name: revokd
version: ${VERSION}
arch: ${ARCH}
maintainer: revokd <team@revokd.dev>
description: Revoke JSON Web Tokens and ask whether one is revoked
homepage: https://github.com/revokd/revokd
license: Apache-2.0
section: net
contents:
  - {src: "${PROGRAM}", expand: true, dst: /usr/bin/revokd, file_info: {mode: 0755}}
  - {src: deploy/systemd/revokd.service, dst: /usr/lib/systemd/system/revokd.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/revokd-backup.service, dst: /usr/lib/systemd/system/revokd-backup.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/revokd-backup.timer, dst: /usr/lib/systemd/system/revokd-backup.timer, file_info: {mode: 0644}}
  - {src: deploy/package/config.yaml, dst: /etc/revokd/config.yaml, type: config|noreplace, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/revokd/copyright, file_info: {mode: 0644}}
  # Secrets lie beside the configuration.
  - {dst: /etc/revokd, type: dir, file_info: {mode: 0750, group: revokd}}
  - {dst: /var/lib/revokd, type: dir, file_info: {mode: 0700, owner: revokd, group: revokd}}
scripts:
  preinstall: deploy/package/preinstall.sh
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
overrides:
  deb: {depends: [systemd]}
  rpm: {depends: [systemd, /usr/sbin/useradd]}
deb:
  predepends: [passwd] # useradd, for the owners of the directories
