#!/usr/bin/env bash
# docs/kubernetes.md: "Start a cluster in Kubernetes", and the rows of "What to expect" that need no application.

# shellcheck source=../nodes.sh
source "$here/nodes.sh"

# assert_data COUNT: waits for that many ready pods, which must all have the keys of the file `backup`.
assert_data() {
    local number
    await_agents "$1"
    for ((number = 0; number < $1; number++)); do agent "$number" kv export | diff - backup; done
}

# write NUMBER KEY
write() {
    agent "$1" kv put "$2" value
    agent "$1" kv export >backup
}

scale() { kubectl scale statefulset/bruit --replicas "$1"; }

# replace_pods POD...: `kubectl delete` can wait for ever for a pod whose name is reused at once.
replace_pods() {
    local old
    old=$(kubectl get pods "$@" --output jsonpath='{range .items[*]}{.metadata.uid}{"\n"}{end}{.metadata.uid}')
    kubectl delete pods "$@" --wait=false
    retry eval '! kubectl get pods --output jsonpath={..uid} | grep -F "$old"'
}

# lose_volumes POD...: as in docs/divergence.md, a new pod that still refers to the old claim is deleted again.
lose_volumes() {
    kubectl delete pvc "${@/#/data-}" --wait=false
    replace_pods "$@"
    patience=120 retry eval "kubectl get pvc ${*/#/data-} --no-headers | grep -c Bound | grep -x $# ||
        { sleep 5; kubectl delete pods --field-selector spec.nodeName= --wait=false; false; }"
}

# stays_unready NUMBER PATTERN: the agent must give a reason that matches.
stays_unready() {
    retry eval "{ agent $1 health || true; } | grep -E '$2'"
    if agent "$1" wait --ready --timeout 10s; then wrong "bruit-$1 became ready"; fi
    kubectl wait --for condition=Ready=false "pod/bruit-$1" --timeout 1s
}

# run_only FIRST COUNT: stops all pods, and starts these.
run_only() {
    scale 0
    await_agents 0
    kubectl patch statefulset/bruit --patch "{\"spec\": {\"ordinals\": {\"start\": $1}, \"replicas\": $2}}"
}

start_kubernetes

step "no pod is ready before bruit init"
install_agents
stays_unready 0 'bruit init'
create_cluster
write 0 first

step "scaling to five pods, to one and back"
scale 5
assert_data 5
write 4 on-a-pod-that-stops
scale 1
assert_data 1
write 0 alone
scale 3
assert_data 3

step "all pods restart, and two resume the cluster"
replace_pods bruit-{0,1,2}
assert_data 3
run_only 0 2
assert_data 2
scale 3
assert_data 3

step "all agents are killed"
for node in m2 m3; do on "$node" 'pkill -KILL --exact bruit || true'; done
retry kubectl wait pod/bruit-{0,1,2} --for 'jsonpath={.status.containerStatuses[0].restartCount}=1' --timeout 1s
assert_data 3

step "one volume is lost"
lose_volumes bruit-1
assert_data 3

# Only a tombstone that is an hour old can be purged, so the new cluster of this step runs two hours in the past.
step "all volumes are lost"
run_only 0 0
kubectl delete pvc data-bruit-{0..4}
library=$(find "$cache/base-image" -name libfaketimeMT.so.1 -printf '/%P')
kubectl set env statefulset/bruit LD_PRELOAD="$library" FAKETIME=-2h FAKETIME_DONT_FAKE_MONOTONIC=1
scale 3
await_agents 3 unready
stays_unready 0 'bruit init'
create_cluster
agent 0 kv import - <backup
for number in 1 2; do retry eval "agent $number kv export | diff - backup"; done

step "two sides each purge a key without the other"
scale 1
await_agents 1
agent 0 kv rm first
agent 0 kv export >backup
run_only 1 2
await_agents 2
agent 1 kv rm alone
run_only 1 0
kubectl set env statefulset/bruit LD_PRELOAD-
scale 2
await_agents 2
agent 1 kv purge --older-than 1h --force --yes
run_only 0 1
await_agents 1
agent 0 kv purge --older-than 1h --force --yes
scale 3
await_agents 3
patience=120 retry eval 'agent 0 kv status | grep diverged'

step "an empty pod waits until the divergence has ended"
scale 4
stays_unready 3 diverged
lose_volumes bruit-1 bruit-2
assert_data 4
