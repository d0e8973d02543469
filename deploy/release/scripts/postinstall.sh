#!/bin/sh
set -e

# The host runs other people's programs, so its user must not be able to read the node's keys.
for name in sallyport sallyport-host; do
	if ! getent group "$name" >/dev/null; then
		groupadd --system "$name"
	fi
	if ! getent passwd "$name" >/dev/null; then
		useradd --system --gid "$name" --home-dir "/var/lib/$name" --no-create-home --shell /usr/sbin/nologin "$name"
	fi
done

# Nothing is started: a new node has no cluster yet, and voters that restart together lose their quorum.
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if systemctl is-active --quiet sallyport.service; then
		echo 'sallyport: the previous version is still running. Run "systemctl restart sallyport", one node at a time.'
	fi
	if systemctl is-active --quiet sallyport-host.service; then
		echo 'sallyport: the previous version of the host is still running. Run "systemctl restart sallyport-host".'
	fi
fi

# A first installation: dpkg names no previous version, rpm counts one instance.
case "$1:${2-}" in
configure: | 1:) echo 'sallyport: to create a cluster or join one, see /usr/share/doc/sallyport/operate/install.md' ;;
esac
