#!/usr/bin/env bash
# docs/encryption.md, "Replacing a leaked key".

install_cluster
start_cluster
boot m4
on m4 'apt-get install -y /packages/new.deb'

# start_outsider KEY-FILE: starts an agent on m4 with the key in a file of m1.
start_outsider() {
    copy m1 m4 "$1" /etc/leaked.key
    on m4 'systemd-run --unit outsider bruit agent --bind 192.0.2.4:7946 --key-file /etc/leaked.key --data-dir none; bruit wait'
}

# write_keys SCRIPT: replaces each key file with a script's output. Like many editors, this leaves a new file that belongs to root.
write_keys() { each "umask 077; { $1; } >$key.new; mv $key.new $key"; }

# replace_key KEY-FILE: carries out the procedure, while an outsider with the key in a file of m1 is a member.
replace_key() {
    local leaked new machine pid
    leaked=$(key_ids m1 "$1") pid=$(main_pid m1)
    start_outsider "$1"
    on m4 'bruit join 192.0.2.1:7946'
    on m1 'bruit wait --member m4; rm -f new.key; bruit keys generate --out new.key'
    new=$(key_ids m1 new.key)
    for machine in m2 m3; do copy m1 $machine new.key; done
    each "cp $key before.key"

    step "  add the new key, move it to the first line, and remove all others"
    write_keys 'cat before.key new.key'
    each 'systemctl reload bruit'
    assert_keys "$leaked $new"
    write_keys 'cat new.key before.key'
    for machine in m1 m2 m3; do
        on $machine 'systemctl reload bruit'
        assert_whole
    done
    assert_keys "$new $leaked"
    write_keys 'cat new.key'
    each 'systemctl reload bruit'
    assert_keys "$new"
    assert_pid m1 "$pid"

    step "  the leaked key is refused"
    on m1 "bruit kv put secret-$new value"
    each "bruit wait --key secret-$new"
    exits 8 m4 "bruit wait --key secret-$new --timeout 2s"
    on m4 'systemctl kill --signal KILL outsider'
    eventually m4 'systemctl is-failed outsider && systemctl reset-failed outsider'
    eventually m1 'bruit force-leave m4 --prune'

    step "  restarts keep the cluster whole, and do not revive the key"
    for machine in m1 m2 m3; do
        on $machine 'systemctl restart bruit'
        assert_whole
    done
    assert_keys "$new"
    start_outsider "$1"
    exits 1 m4 'bruit join 192.0.2.{1,2,3}:7946'
    on m4 'systemctl stop outsider'
}

step "bruit reload fails loudly while the key file belongs to root"
write_keys "cat $key"
exits 78 m1 'bruit reload' '[Pp]ermission denied'

step "replace the key in the key files"
on m1 "cp $key first.key"
replace_key first.key

step "replace a rotated key, which the key files lack"
on m1 'bruit keys rotate --out rotated.key'
replace_key rotated.key
