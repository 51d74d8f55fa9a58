#!/usr/bin/env bash
# Machines with real systemd on a private bridge. The machine mN has the address 192.0.2.N.

# The process id of each running machine's systemd.
declare -A init=()

create_network() {
    mount -t tmpfs tmpfs /run
    ip link set lo up
    ip link add bridge0 type bridge
    ip address add 192.0.2.254/24 dev bridge0
    ip link set bridge0 up
}

connect() {
    ip netns add "$1"
    ip link add "$1" type veth peer name eth0 netns "$1"
    ip link set "$1" master bridge0 up
    ip -n "$1" address add "192.0.2.${1#m}/24" dev eth0
    ip -n "$1" link set eth0 up
}

# boot MACHINE...
boot() {
    local machine
    local -A parent=()
    for machine; do
        [[ -e /run/netns/$machine ]] || connect "$machine"
        mkdir -p "$cgroup/$machine"
        (
            echo 0 >"$cgroup/$machine/cgroup.procs"
            exec nsenter --net="/run/netns/$machine" unshare --mount --pid --uts --ipc --cgroup --fork --kill-child \
                "$here/boot" "$machine" "$root" "$scratch/$machine" "$work/packages" "$repository/contrib"
        ) 3>&- &
        parent[$machine]=$!
        disown
    done
    for machine; do
        retry pgrep --parent "${parent[$machine]}" --exact systemd
        init[$machine]=$(pgrep --parent "${parent[$machine]}")
        eventually "$machine" 'systemctl is-active multi-user.target'
    done
}

# Shuts a machine down, and keeps its disk.
power_off() {
    save_journal "$1"
    on "$1" 'kill -s RTMIN+4 1'
    retry grep -q '^populated 0' "$cgroup/$1/cgroup.events"
    find "$cgroup/$1" -depth -type d -delete
    unset "init[$1]"
}

# Stops a machine without a shutdown, and keeps its disk.
crash() {
    save_journal "$1"
    kill -KILL "${init[$1]}"
    retry grep -q '^populated 0' "$cgroup/$1/cgroup.events"
    find "$cgroup/$1" -depth -type d -delete
    unset "init[$1]"
}

# Replaces a machine with a new one of the same name and address, without a shutdown.
replace() {
    crash "$1"
    rm -rf "${scratch:?}/$1"
    boot "$1"
}

# on MACHINE SCRIPT: runs a script as root, in root's home directory.
on() {
    echo "$1# $2" >&2
    timeout --foreground 150 nsenter --target "${init[$1]}" --mount --net --pid --uts --ipc --cgroup \
        env -i -C /root PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root bash -euo pipefail -c "$2" 3>&-
}

# put MACHINE PATH: writes standard input to a file.
put() { on "$1" "install -D -m 644 /dev/null $2; cat >$2"; }

# copy FROM TO PATH [NEW-PATH]: replaces a file with a private one that belongs to root.
copy() { on "$1" "cat $3" | on "$2" "install -D -m 600 /dev/null ${4:-$3}; cat >${4:-$3}"; }

save_journal() { on "$1" 'journalctl --boot --output short-precise' >>"$logs.$1.log" 2>&1 || true; }

save_journals() {
    local machine
    for machine in "${!init[@]}"; do save_journal "$machine"; done
}
