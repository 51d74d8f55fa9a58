#!/usr/bin/env bash
# docs/reference/installation.md, "Without a key", and docs/encryption.md, "To encrypt a running cluster".

install_cluster

step "without a key, the agent refuses to start until encryption is turned off"
each "rm $key"
for machine in m1 m2 m3; do manual docs/reference/installation.md ExecStart= | drop_in $machine; done
exits 1 m1 'systemctl start bruit'
prints m1 'systemctl show --value --property ExecMainStatus bruit' '^78$'

step "a cluster without a key starts and reloads"
for machine in m1 m2 m3; do set_setting $machine encrypt '"off"'; done
start_cluster
each 'systemctl reload bruit'
on m1 'bruit kv put colour blue'

step "give one agent after the other the key, in permissive mode"
on m1 "bruit keys generate --out $key"
for machine in m1 m2 m3; do
    [[ $machine == m1 ]] || copy m1 $machine "$key"
    set_setting $machine encrypt '"permissive"'
    on $machine 'systemctl revert bruit; systemctl restart bruit'
    assert_whole
done

step "require encryption on one after the other"
for machine in m1 m2 m3; do
    set_setting $machine encrypt '"require"'
    on $machine 'systemctl reload bruit'
    prints $machine 'bruit keys ls -o json | jq -r .encrypt' '^require$'
    assert_whole
done
assert_keys "$(key_ids m1 "$key")"
prints m3 'bruit kv get colour' '^blue$'

step "an agent without the key can no longer join"
on m3 'systemd-run bruit agent --node outsider --bind 192.0.2.3:7950 --encrypt off --data-dir none; bruit wait --agent outsider'
exits 1 m3 'bruit join 192.0.2.1:7946 --agent outsider'
exits 1 m1 'bruit members | grep outsider'
