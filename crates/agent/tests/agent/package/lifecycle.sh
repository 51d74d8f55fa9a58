#!/usr/bin/env bash
# Installs, runs, upgrades, removes and purges /tmp/bruit.deb. Run it only through sandbox.sh.
set -euxo pipefail
[[ $$ == 1 && -e /tmp/script ]]

# A package database of its own, because other tests may be installing packages on the machine.
mkdir /tmp/dpkg
package() { dpkg --admindir /tmp/dpkg --force-depends "$@"; }
# Container images use these to keep services from starting and to leave out documentation.
rm -rf /usr/sbin/policy-rc.d /etc/dpkg/dpkg.cfg.d
# The machine may have its own installation.
rm -rf /etc/bruit /var/lib/bruit /etc/systemd/system/bruit* /etc/systemd/system/*.wants/bruit* /var/lib/systemd/deb-systemd-*
sed -i -E '/^bruit(-handlers)?:/d' /etc/passwd /etc/group /etc/shadow /etc/gshadow

# A mock of systemd records what the package asks of it.
mkdir -p /run/systemd/system
cat >"$(command -v systemctl)" <<'END'
#!/bin/sh
if [ "$1" = show ]; then cat /tmp/main-pid; else echo "$*" >>/tmp/systemctl.log; fi
END
echo 0 >/tmp/main-pid
requests() { sed -E '/daemon-reload/d; s/--[a-z]+ //g' /tmp/systemctl.log && : >/tmp/systemctl.log; }

# Installing neither enables nor starts the agent.
package --install /tmp/bruit.deb
[[ $(requests) == "" && $(find /etc/systemd -name 'bruit*') == "" ]]
[[ $(getent passwd bruit) == */nologin ]]
getent group bruit-handlers
[[ $(stat -c '%a %U %G' /etc/bruit/bruit.toml) == "640 root bruit" ]]
for file in /lib/systemd/system/bruit{,-handle@}.service /usr/share/man/man1/bruit{,-agent,-kv-put}.1.gz \
    /usr/share/{bash-completion/completions/bruit,zsh/vendor-completions/_bruit,fish/vendor_completions.d/bruit.fish} \
    /usr/share/doc/bruit/{copyright,{deploy,SECURITY,CHANGELOG,reference/health}.md,examples/alerts.yml,examples/dashboard.json}; do
    test -s "$file"
done
zgrep -q '^==== tokio ' /usr/share/doc/bruit/third-party-licences.gz

# The unit's command runs as the package's user, in the directories that systemd would prepare, and listens only on loopback.
bruit keys generate --out /etc/bruit/cluster.key
install -d -o bruit -g bruit -m 750 /run/bruit /var/lib/bruit
unit() { sed -En "s|%S|/var/lib|; s/^$1=[-+]*//p" /lib/systemd/system/bruit.service; }
unit ExecStartPre | sh -e
setpriv --reuid bruit --regid bruit --init-groups sh -c "exec env $(unit Environment) $(unit ExecStart)" &
agent=$!
bruit wait --timeout 2m
bruit kv put colour blue
curl -fsS http://127.0.0.1:9946/metrics | grep '^bruit_kv_keys 1$'
[[ $(ss -Hltun | awk '{ print $5 }' | sort -u | xargs) == "127.0.0.1:7946 127.0.0.1:9946" ]]

# The group of the handlers can read through their socket, and has no other access.
as_handler() { setpriv --reuid 61000 --regid 61000 --groups bruit-handlers "$@"; }
[[ $(as_handler bruit kv get colour --agent /run/bruit-handlers/agent.sock) == blue ]]
for command in "bruit reload --agent /run/bruit-handlers/agent.sock" "bruit members" "cat /etc/bruit/cluster.key"; do
    if as_handler sh -c "$command"; then exit 1; fi
done

# A reload applies a key file that root has replaced.
bruit keys generate --out /tmp/new.key
install -m 600 /tmp/new.key /etc/bruit/cluster.key
unit ExecReload | sh -e
bruit keys ls | grep -F "$(bruit keys ls /tmp/new.key | grep -Eo '\b[0-9a-f]{8}\b')"

# An upgrade keeps edited settings, and restarts the agent only if it is running.
echo 'log = "warn"' >>/etc/bruit/bruit.toml
package --install /tmp/bruit.deb
[[ $(requests) == "" ]]
echo "$agent" >/tmp/main-pid
package --install /tmp/bruit.deb
[[ $(requests) == "try-restart bruit.service" ]]
grep -q '^log = "warn"$' /etc/bruit/bruit.toml

# It fails, and leaves the agent running, if the new release refuses its settings. The unit's flags count.
sed -i 's/^bind = .*/bind = "0.0.0.0:7946"/' /etc/bruit/bruit.toml
report=$(! package --install /tmp/bruit.deb 2>&1)
[[ $(requests) == "" && $report == *'bootstrap = "manual"'*"2 errors"*"keeps running"*"dpkg --configure -a"* ]]
printf '%s\n' 'bootstrap = "manual"' 'advertise = "127.0.0.1"' >>/etc/bruit/bruit.toml
package --configure bruit
[[ $(requests) == "try-restart bruit.service" ]]

# It keeps the drop-in with which the package of 0.7.0 can have left handlers on the control socket.
drop_in=/etc/systemd/system/bruit-handle@.service.d/00-control-socket.conf
echo '[Service]' | install -D /dev/stdin "$drop_in"
package --install /tmp/bruit.deb
[[ $(requests) == "try-restart bruit.service" && -s $drop_in ]]

# Removal stops the services, and keeps the settings and the drop-in.
package --remove bruit
[[ $(requests) == "stop bruit-handle@*.service bruit-check@*.service bruit-watch@*.service bruit-mirror@*.service bruit.service" ]]
kill "$agent"
wait "$agent"
[[ ! -e /usr/bin/bruit && -e /etc/bruit/bruit.toml && -s $drop_in ]]

# A purge deletes the settings and the drop-in, but keeps the key and the data and reports them.
mkdir -p /etc/systemd/system/multi-user.target.wants
ln -s /lib/systemd/system/bruit-handle@.service /etc/systemd/system/multi-user.target.wants/bruit-handle@web.service
report=$(package --purge bruit)
[[ $(find /etc/systemd -name 'bruit*') == "" ]]
[[ ! -e /etc/bruit/bruit.toml && -s /etc/bruit/cluster.key && -s /var/lib/bruit/kv ]]
[[ $report == *"keeping /etc/bruit/cluster.key"*"keeping /var/lib/bruit"* ]]
