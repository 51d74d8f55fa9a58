#!/usr/bin/env bash
# A cluster of agents on the machines.

machines=(m1 m2 m3)
key=/etc/bruit/cluster.key settings=/etc/bruit/bruit.toml

# each SCRIPT: runs a script on one machine after the other.
each() {
    local machine
    for machine in "${machines[@]}"; do on "$machine" "$1"; done
}

# together SCRIPT: runs a script on all machines at once.
together() {
    local machine job jobs=()
    for machine in "${machines[@]}"; do
        on "$machine" "$1" &
        jobs+=($!)
    done
    for job in "${jobs[@]}"; do wait "$job"; done
}

# Sets `bind`, `join`, `metrics` and `bootstrap` in the shipped settings.
configure() {
    local seeds
    seeds=$(printf '"192.0.2.%s:7946", ' "${machines[@]#m}")
    on "$1" "sed -i 's/127.0.0.1/192.0.2.${1#m}/; s/^# join = .*/join = [${seeds%, }]/' $settings"
    set_setting "$1" bootstrap '"manual"'
}

# set_setting MACHINE NAME VALUE: sets a top-level setting.
set_setting() { on "$1" "sed -i -e '1i $2 = $3' -e '/^$2 = /d' $settings"; }

# drop_in MACHINE: makes standard input the agent's drop-in, as `systemctl edit bruit` does.
drop_in() {
    put "$1" /etc/systemd/system/bruit.service.d/override.conf
    on "$1" 'systemctl daemon-reload'
}

# install_cluster [old]: boots the machines, and gives them the package, the settings and a key.
install_cluster() {
    local machine release=${1:-new}
    step "boot ${machines[*]}, and install the $release package"
    boot "${machines[@]}"
    together "apt-get install -y /packages/$release.deb"
    on m1 "bruit keys generate --out $key"
    for machine in "${machines[@]}"; do
        configure "$machine"
        [[ $machine == m1 ]] || copy m1 "$machine" "$key"
    done
}

start_cluster() {
    together 'systemctl enable --now bruit'
    follow m1 docs/deploy.md 'sudo bruit init'
    assert_whole
}

# Checks that each agent is ready and lists all others, and that a new write reaches all of them.
assert_whole() {
    local count=${#machines[@]} value=$SRANDOM
    each "bruit wait --ready --members $count --replicas $count"
    on m1 "bruit kv put probe $value"
    each "bruit wait --key probe --value $value"
}

validate() { follow "$1" docs/operations.md 'config validate'; }

main_pid() { on "$1" "systemctl show --value --property MainPID ${2:-bruit}"; }

# assert_pid MACHINE PID [UNIT]: checks that a unit has not been restarted.
assert_pid() { prints "$1" "systemctl show --value --property MainPID ${3:-bruit}" "^$2\$"; }

# await_metric MACHINE PATTERN
await_metric() { eventually "$1" "curl -fsS http://192.0.2.${1#m}:9946/metrics | grep -Ex '$2'"; }

# key_ids MACHINE [FILE]: prints the ids of the agent's keys or of those in a file, on one line.
key_ids() { on "$1" "bruit keys ls ${2:-} | grep -Eo '\b[0-9a-f]{8}\b' | xargs"; }

# assert_keys IDS: checks that each agent has exactly these keys, in this order.
assert_keys() {
    local machine ids
    for machine in "${machines[@]}"; do
        ids=$(key_ids "$machine")
        [[ $ids == "$1" ]] || wrong "$machine has the keys $ids, not $1"
    done
}

# Installs the handlers `web`. One logs the event `deploy`; the other runs the payload of the query `try`, to show what a handler may do.
add_handlers() {
    put "$1" handlers.toml <<'END'
[handlers.deploy]
filter = "user:deploy"
command = ["/bin/sh", "-c", 'cat >>"$STATE_DIRECTORY/deployed"']

[handlers.try]
filter = "query:try"
command = ["/bin/sh"]
END
    on "$1" 'install -D -m 644 handlers.toml /etc/bruit/handlers/web.toml; systemctl enable --now bruit-handle@web'
    await_handlers "$1"
}

await_handlers() { eventually "$1" "bruit query try --node $1 true"; }

# await_deployed MACHINE PAYLOADS: waits until the handler has run for exactly these events.
await_deployed() { eventually "$1" "xargs </var/lib/bruit-handle-web/deployed | grep -x '$2'"; }

# handler_exits CODE MACHINE COMMAND [PATTERN]: runs a command in the handler, and checks it as `exits` does.
handler_exits() {
    prints "$2" "bruit query try --node $2 '$3 2>&1; test \$? = $1'" "${4:-}"
}
