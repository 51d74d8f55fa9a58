#!/usr/bin/env bash
# docs/reference/installation.md, "Debian package": reinstallation, removal and purge.

machines=(m1 m2)
install_cluster
start_cluster
add_handlers m2
on m2 'bruit kv put colour blue'

step "an upgrade does not start a stopped agent"
on m2 'systemctl stop bruit; apt-get install -y --reinstall /packages/new.deb'
exits 3 m2 'systemctl is-active bruit' '^inactive$'
on m2 'systemctl start bruit'
assert_whole

step "removal stops the agent and its handlers, and keeps the settings"
on m2 'apt-get remove -y bruit'
exits 1 m2 'pgrep --exact bruit'
on m1 'bruit wait --member m2 --status left'
on m2 "test ! -e /usr/bin/bruit; test -s $settings"

step "a purge deletes the settings, and keeps the key, the data and the accounts"
prints m2 'apt-get purge -y bruit' "keeping $key"
on m2 "test ! -e $settings; test -s $key; test -s /var/lib/bruit/kv; getent passwd bruit; getent group bruit-handlers"
exits 1 m2 'find /etc/systemd -name "bruit*" | grep .'

step "a new installation finds the data"
on m1 'systemctl stop bruit'
on m2 'apt-get install -y /packages/new.deb'
configure m2
on m2 'systemctl start bruit; bruit wait --key colour --value blue'
