#!/usr/bin/env bash
# docs/reference/installation.md, "systemd": reloads, restarts and the watchdog.

install_cluster
start_cluster

# The other steps run while the watchdog's 30 s pass.
step "freeze the agent of m3"
frozen=$(main_pid m3)
on m3 "kill -STOP $frozen"

step "a reload applies new settings"
pid=$(main_pid m1)
set_setting m1 tags '{ role = "web" }'
on m1 'systemctl reload bruit'
prints m1 'bruit tags' 'role.*web'

step "invalid settings fail the validation and the reload, and the agent keeps running"
set_setting m1 colour '"blue"'
exits 78 m1 "$(manual docs/operations.md 'config validate')" colour
exits 1 m1 'systemctl reload bruit'
assert_pid m1 "$pid"
on m1 'bruit wait'

step "they fail a restart, which systemd does not retry"
exits 1 m1 'systemctl restart bruit'
prints m1 'systemctl show --value --property ExecMainStatus bruit' '^78$'
prints m1 'systemctl show --value --property SubState bruit' '^failed$'
on m1 "sed -i /^colour/d $settings; systemctl start bruit; bruit wait"

step "systemd restarts a killed agent"
on m2 "kill -KILL $(main_pid m2)"
eventually m2 'systemctl show --value --property NRestarts bruit | grep -x 1 && systemctl is-active bruit'

step "the watchdog restarts the frozen agent, and no other"
eventually m3 "test ! -e /proc/$frozen && systemctl is-active bruit"
prints m3 'journalctl --unit bruit' 'Watchdog timeout'
assert_whole
for machine in m1 m2; do exits 1 $machine 'journalctl --unit bruit | grep "Watchdog timeout"'; done
