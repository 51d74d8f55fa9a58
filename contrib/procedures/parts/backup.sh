#!/usr/bin/env bash
# docs/recovery.md: "Back up" and "All machines are lost".

install_cluster
start_cluster

step "back up a cluster whose key has been rotated"
on m1 'bruit kv put colour blue; bruit keys rotate --out new.key; bruit kv export >backup.jsonl'
follow m1 docs/recovery.md 'systemctl stop bruit'$'\n'
assert_whole

step "an import undoes a mistake"
on m2 'bruit kv put colour wrong; bruit kv put size large'
on m1 'bruit wait --key colour --value wrong; bruit kv import backup.jsonl'
each 'bruit wait --key colour --value blue; bruit wait --key size --value large'

step "lose all machines, and restore the cluster on two new ones"
on m1 "tar -c backup.tar.gz new.key $key" >saved.tar
power_off m3
machines=(m1 m2)
for machine in m1 m2; do replace $machine; done
together 'apt-get install -y /packages/new.deb'
for machine in m1 m2; do configure $machine; done
on m1 "tar -x; cp .$key $key" <saved.tar
copy m1 m2 new.key "$key"
follow m1 docs/recovery.md 'tar -C /var/lib/private/bruit -x'
on m2 'systemctl enable --now bruit'
on m1 'bruit wait --member m3 --status dead; bruit force-leave --dead'
assert_whole
assert_keys "$(key_ids m1 new.key)"
prints m2 'bruit kv get colour' '^blue$'
exits 6 m2 'bruit kv get size'
each 'bruit wait --healthy'
