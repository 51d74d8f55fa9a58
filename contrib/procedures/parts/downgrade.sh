#!/usr/bin/env bash
# docs/upgrade.md, "Downgrades": no event is lost or repeated while the agents change their release three times.

deployed=/var/lib/bruit-handle-web/deployed

# Gives a machine a handler, a reader of each agent process's whole stream, and a sender that lists what the agent accepts.
add_clients() {
    put "$1" /etc/bruit/handlers/web.toml <<END
[handlers.deploy]
filter = "user:deploy"
command = ["/bin/sh", "-c", "cat >>$deployed"]
END
    put "$1" follow <<'END'
while sleep 0.1; do curl -sN --unix-socket /run/bruit/*.sock -H 'Last-Event-ID: 0.0' http://agent/v1/stream; done >>stream
END
    put "$1" send <<'END'
trap exit TERM
while sleep 0.1; do
    payload=$HOSTNAME-$EPOCHREALTIME
    if [[ ! -e hold ]] && bruit event deploy "$payload"; then echo "$payload" >>accepted; fi
done
END
    on "$1" 'systemd-run --same-dir bash follow; systemctl start bruit-handle@web'
    eventually "$1" 'find /var/lib/bruit-handle-web/ -type f -size +0 | grep .'
}

start_sending() { together 'systemd-run --same-dir --unit send --collect --property KillMode=mixed bash send'; }

# Prints the records of a machine's streams. A reader that reconnects to the same process gets them again, with the same ids.
records() { on "$1" 'cat stream' | awk -v RS= '!seen[$0]++' | sed -n 's/^data: *//p'; }

# assert_once WHAT: checks that standard input has each accepted payload, and no payload twice.
assert_once() {
    local payloads lost repeated
    payloads=$(sort)
    lost=$(comm -23 accepted - <<<"$payloads" | xargs) repeated=$(uniq -d <<<"$payloads" | xargs)
    [[ -z $lost$repeated ]] || wrong "$1 lost [$lost] and repeated [$repeated]"
}

assert_delivered() {
    on "$1" "cat $deployed" | assert_once "the handler of $1" &&
        records "$1" | jq -r 'select(.kind == "event" and (.replayed | not)).payload' | assert_once "the stream of $1"
}

# Stops the senders, and checks everything that they have sent.
assert_events() {
    local machine
    together 'systemctl stop send'
    each 'cat accepted' | sort >accepted
    for machine in "${machines[@]}"; do
        retry assert_delivered "$machine"
        [[ -z $(records "$machine" | jq 'select(.kind == "missed")') ]] || wrong "$machine has counted missed events"
        await_metric "$machine" 'bruit_events_total\{kind="missed"\} 0'
    done
}

for membership in full partial; do
    install_cluster old
    for machine in "${machines[@]}"; do
        set_setting "$machine" bootstrap '"auto"'
        set_setting "$machine" membership "\"$membership\""
    done
    together 'systemctl enable --now bruit; bruit wait --ready --members 3'
    for machine in "${machines[@]}"; do add_clients "$machine"; done
    start_sending

    for release in new old new; do
        step "with $membership membership, install the $release package on one machine after the other"
        for machine in "${machines[@]}"; do
            pid=$(main_pid "$machine")
            # With partial membership, 0.8.0 loses the events that it accepts in the last 100 ms of its leave.
            [[ $membership/$release != partial/new ]] || on "$machine" 'touch hold; sleep 0.5'
            on "$machine" "apt-get install -y --reinstall --allow-downgrades -o Dpkg::Options::=--force-confold /packages/$release.deb"
            on "$machine" "rm -f hold; bruit wait; test ! -e /proc/$pid; cmp /usr/bin/bruit /proc/$(main_pid "$machine")/exe; sleep 2"
            # The handler stops while it is idle, because an interrupted run is not repeated. It resumes with a backlog.
            assert_events
            on "$machine" 'systemctl stop bruit-handle@web'
            start_sending
            on "$machine" 'sleep 1; systemctl start bruit-handle@web'
        done
    done

    assert_events
    each 'test "$(wc -l <accepted)" -ge 100'
    step "each handler and each stream had all $(wc -l <accepted) events once"
    for machine in "${machines[@]}"; do
        power_off "$machine"
        rm -rf "${scratch:?}/$machine"
    done
done
