#!/bin/sh
set -e

# This also runs on upgrades. On removal dpkg passes "remove", and rpm the number of instances that remain.
case "$1" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl stop sallyport-backup.timer sallyport-backup.service sallyport.service sallyport-host.service
	fi
	if command -v systemctl >/dev/null; then
		systemctl --no-reload disable sallyport-backup.timer sallyport.service sallyport-host.service || true
	fi
	;;
esac
