#!/usr/bin/env bash
# docs/encryption.md, "Rotating the key", and the stored key ring.

install_cluster
start_cluster
on m1 'bruit kv put colour blue'
old=$(key_ids m1)
await_metric m1 'bruit_key_file_outdated 0'

step "a stopped member stops the rotation"
on m3 'systemctl stop bruit'
exits 5 m1 'bruit keys rotate --out new.key' m3
on m3 'systemctl start bruit'
assert_whole

step "rotate, and see the outdated key files reported"
prints m1 'bruit keys rotate --out new.key' 'key file'
new=$(key_ids m1 new.key)
[[ $new != "$old" ]]
assert_keys "$new"
eventually m2 'bruit keys ls --cluster 2>&1 | grep -i outdated'
for machine in m1 m2 m3; do
    await_metric $machine 'bruit_key_file_outdated 1'
    await_metric $machine 'bruit_key_rotation_unfinished 0'
done

step "an agent with an outdated key file restarts with the new key"
on m2 'systemctl restart bruit'
assert_whole
assert_keys "$new"

step "a damaged keyring fails the validation and the start, and another member's repairs it"
on m2 'systemctl stop bruit; echo damaged >/var/lib/bruit/keyring'
exits 78 m2 "$(manual docs/operations.md 'config validate')" keyring
exits 1 m2 'systemctl start bruit'
prints m2 'systemctl show --value --property ExecMainStatus bruit' '^78$'
copy m1 m2 /var/lib/bruit/keyring keyring
follow m2 docs/recovery.md /var/lib/bruit/keyring
validate m2
on m2 'systemctl start bruit'
assert_whole

step "a replaced machine cannot join with the outdated key file, and can with the new one"
replace m3
on m3 'apt-get install -y /packages/new.deb'
configure m3
copy m1 m3 "$key"
on m3 'systemctl enable --now bruit'
exits 8 m3 'bruit wait --timeout 4s'
copy m1 m3 new.key "$key"
on m3 'systemctl reload bruit'
assert_whole
prints m3 'bruit kv get colour' '^blue$'

step "updating the key files ends the reports"
copy m1 m2 new.key
for machine in m1 m2; do follow $machine docs/encryption.md 'install -m 600 new.key'; done
for machine in m1 m2 m3; do await_metric $machine 'bruit_key_file_outdated 0'; done
eventually m2 'bruit keys ls --cluster >report 2>&1; ! grep -i outdated report'

step "with a current key file, deleting a damaged keyring also repairs it"
on m1 'systemctl stop bruit; echo damaged >/var/lib/bruit/keyring'
exits 1 m1 'systemctl start bruit'
on m1 'rm /var/lib/bruit/keyring; systemctl start bruit'
assert_whole
assert_keys "$new"
