#!/usr/bin/env bash
# docs/upgrade.md, from the old package.

install_cluster old

step "start with data, a rotated key, handlers, and a drop-in"
drop_in m2 <<'END'
[Service]
ExecStart=
ExecStart=/usr/bin/bruit agent -c /etc/bruit/bruit.toml --data-dir %S/bruit --key-file /etc/bruit/cluster.key --tag own=command
END
start_cluster
on m1 'for i in {1..20}; do bruit kv put data/$i value-$i; done; bruit kv del data/20; bruit keys rotate --out new.key'
on m3 'bruit service add web --port 8080'
data=$(on m1 'bruit kv export | grep data/') ids=$(key_ids m1) id=$(on m1 'bruit info -o json | jq -er .cluster')
add_handlers m1
handlers=$(main_pid m1 bruit-handle@web)
on m2 'bruit event deploy v1'
await_deployed m1 v1

step "the package fails, and leaves an agent running whose settings it refuses"
pid=$(main_pid m3)
on m3 "sed -i '/^bootstrap = /d' $settings"
prints m3 '! apt-get install -y --reinstall -o Dpkg::Options::=--force-confold /packages/new.deb 2>&1' 'bootstrap = "manual"'
assert_pid m3 "$pid"
set_setting m3 bootstrap '"manual"'
on m3 "dpkg --configure -a; bruit wait; test ! -e /proc/$pid"

for machine in m1 m2 m3; do
    step "upgrade $machine"
    pid=$(main_pid $machine) before=$(on $machine "cat $settings")
    on $machine 'dpkg-deb --extract /packages/new.deb unpacked'
    on $machine "$(manual docs/operations.md 'config validate' | sed 's|sudo bruit|unpacked/usr/bin/bruit|')"
    on $machine 'apt-get install -y --reinstall -o Dpkg::Options::=--force-confold /packages/new.deb; bruit wait'
    on $machine "test ! -e /proc/$pid; cmp unpacked/usr/bin/bruit /proc/$(main_pid $machine)/exe; systemctl is-enabled bruit"
    [[ $(on $machine "cat $settings") == "$before" ]]
    assert_whole
    prints $machine 'bruit info' "^cluster +$id\$"
    [[ $(on $machine 'bruit kv export | grep data/') == "$data" ]]
done
assert_keys "$ids"
each 'bruit wait --healthy --service web'

step "handlers keep working on the old binary, and resume on the new one"
assert_pid m1 "$handlers" bruit-handle@web
await_handlers m1
on m2 'bruit event deploy v2'
await_deployed m1 'v1 v2'
follow m1 docs/upgrade.md 'bruit-handle@'
await_handlers m1
on m1 "cmp /usr/bin/bruit /proc/$(main_pid m1 bruit-handle@web)/exe"
on m2 'bruit event deploy v3'
await_deployed m1 'v1 v2 v3'
handler_exits 4 m1 'bruit kv put colour red' scope

step "the drop-in still works"
prints m2 'bruit tags' 'own.*command'
on m2 'systemctl reload bruit'

step "the upgraded cluster rotates its key"
on m3 'bruit keys rotate --out new.key'
assert_keys "$(key_ids m3 new.key)"
assert_whole
