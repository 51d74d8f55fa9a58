#!/usr/bin/env bash
# docs/handlers.md, "Run as a service", and the handlers' limits in SECURITY.md.

machines=(m1 m2)
install_cluster
start_cluster

step "handlers run for events, answer queries and read from their agent"
add_handlers m1
on m2 'bruit event deploy v1'
await_deployed m1 v1
prints m2 'bruit query try --node m1 "echo \$((6 * 7))"' 42
handler_exits 0 m1 'bruit members' m2
handler_exits 0 m1 'bruit kv get probe'

step "they cannot obtain the key"
pid=$(main_pid m1) ids=$(key_ids m1)
for file in $key /run/credentials/bruit.service/cluster.key /var/lib/bruit/kv "/proc/$pid/root$key"; do
    handler_exits 1 m1 "cat $file" 'Permission denied|No such file'
done
handler_exits 4 m1 'bruit keys rotate --out /tmp/new.key' admin
handler_exits 1 m1 'test -s /tmp/new.key'

step "they can neither administer the agent nor write"
for command in 'keys rotate' leave reload 'tags --set role=db' 'force-leave m2 --force' 'kv put colour red' 'event deploy v0'; do
    handler_exits 4 m1 "bruit $command" scope
done
socket=$(on m1 'ls /run/bruit/*.sock')
handler_exits 4 m1 "bruit members --agent $socket"
handler_exits 1 m1 'touch /run/bruit-handlers/file' 'Permission denied|Read-only'
assert_pid m1 "$pid"
assert_keys "$ids"

step "handler_scopes grants more, and handlers outlast the agent's restart"
handlers=$(main_pid m1 bruit-handle@web)
set_setting m1 handler_scopes '["read", "execute:queries", "write:kv:app/", "admin:tags"]'
on m1 'systemctl restart bruit; bruit wait'
await_handlers m1
assert_pid m1 "$handlers" bruit-handle@web
handler_exits 0 m1 'bruit kv put app/colour red'
handler_exits 4 m1 'bruit kv put colour red' scope
handler_exits 0 m1 'bruit tags --set role=db'
handler_exits 4 m1 'bruit reload' scope

step "restarting a handler does not start a stopped agent"
on m1 'systemctl stop bruit; systemctl restart bruit-handle@web'
exits 3 m1 'systemctl is-active bruit' '^inactive$'

step "the handler catches up when the agent returns"
on m2 'bruit event deploy v2'
on m1 'systemctl start bruit'
await_deployed m1 'v1 v2'
