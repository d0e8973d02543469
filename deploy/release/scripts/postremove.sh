#!/bin/sh
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi

# The directory may hold the only copy of the key and of the audit log, so even a purge keeps it and its owner.
case "$1" in
purge | 0)
	if [ -d /var/lib/sallyport ]; then
		echo 'sallyport: kept /var/lib/sallyport and the user sallyport. Delete them if you no longer need the data.'
	fi
	if [ -d /var/lib/sallyport-backup ]; then
		echo 'sallyport: kept the backups in /var/lib/sallyport-backup.'
	fi
	;;
esac
