#!/usr/bin/env bash
# docs/reference/installation.md: "Debian package" and "systemd".

step "boot m1 m2 m3"
boot m1 m2 m3

step "the package neither starts nor enables the agent"
for machine in m1 m2; do
    on $machine 'apt-get install -y /packages/new.deb'
    exits 3 $machine 'systemctl is-active bruit' '^inactive$'
    exits 1 $machine 'systemctl is-enabled bruit' '^disabled$'
done

step "install without the package on m3"
on m3 'dpkg-deb --extract /packages/new.deb unpacked'
block=$(manual docs/reference/installation.md systemd-sysusers)
on m3 "PATH=\$PWD/unpacked/usr/bin:\$PATH; $block"
on m3 'rm -r unpacked; getent passwd bruit; getent group bruit-handlers'

step "generate the key, validate the settings and start"
on m1 "bruit keys generate --out $key"
exits 78 m2 "$(manual docs/operations.md 'config validate')" cluster.key
for machine in m2 m3; do copy m1 $machine "$key"; done
for machine in m1 m2 m3; do
    configure $machine
    validate $machine
done
# Validation as root must leave nothing behind that the agent's user cannot use.
each 'test ! -e /var/lib/bruit'
each 'systemctl enable --now bruit; bruit members'
exits 1 m1 'bruit health' 'check: joined'
follow m1 docs/deploy.md 'sudo bruit init'
assert_whole
exits 7 m2 'bruit init' 'already belongs to a cluster'
for machine in m1 m2 m3; do validate $machine; done

step "the agent is unprivileged and encrypts, and its probes and metrics answer"
for machine in m1 m3; do
    prints $machine "ps -o user= -p $(main_pid $machine)" '^bruit$'
    prints $machine "cat /proc/$(main_pid $machine)/status" '^CapBnd:\s0+$'
    prints $machine "stat -c '%a %U' $key" '^600 bruit$'
    prints $machine 'readlink -f /var/lib/bruit' '^/var/lib/private/bruit$'
    prints $machine 'bruit keys ls -o json | jq -r .encrypt' '^require$'
    on $machine 'bruit wait --healthy; bruit health'
    on m2 "curl -fsS http://192.0.2.${machine#m}:9946/{livez,readyz}"
    await_metric $machine 'bruit_members\{state="alive"\} 3'
done

step "only root and the group bruit control the agent"
on m1 'useradd alice'
exits 4 m1 'runuser -u alice -- bruit members'
on m1 'usermod --append --groups bruit alice; runuser -u alice -- bruit tags --set owner=alice'
exits 1 m1 "runuser -u alice -- cat $key" 'Permission denied'
exits 4 m1 'runuser -u alice -- bruit keys rotate --out /tmp/new.key'
on m1 'test ! -s /tmp/new.key'

step "handlers run without the package"
on m3 'echo "handlers.name = { filter = \"query:name\", command = [\"/bin/hostname\"] }" >handlers.toml'
follow m3 docs/handlers.md 'enable --now bruit-handle@web'
eventually m1 'bruit query name --node m3'

step "the agent and its handlers return after a reboot"
on m1 'bruit kv put colour blue'
power_off m3
on m1 'bruit wait --member m3 --status left'
boot m3
assert_whole
prints m3 'bruit kv get colour' '^blue$'
eventually m1 'bruit query name --node m3'
