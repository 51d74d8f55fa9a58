#!/usr/bin/env bash
# A Kubernetes cluster with the nodes m2 and m3. The reader of the guide works on m1.

# shellcheck source=docker.sh
source "$here/docker.sh"
# shellcheck source=control-plane.sh
source "$here/control-plane.sh"

declare -A pod_subnet=([m2]=203.0.113.0/25 [m3]=203.0.113.128/25)
curl_image=docker.io/curlimages/curl:8.11.1

# install_programs MACHINE PROGRAM...: also gives the machine the administrator's credentials.
install_programs() {
    tar -C "$cache/kubernetes/bin" -ch "${@:2}" | on "$1" 'tar -C /usr/bin -x'
    put "$1" .kube/config <"$KUBECONFIG"
}

# start_node MACHINE
start_node() {
    local peer
    install_programs "$1" kubelet kube-proxy
    ip route add "${pod_subnet[$1]}" via "192.0.2.${1#m}"
    for peer in "${!pod_subnet[@]}"; do
        [[ $peer == "$1" ]] || on "$1" "ip route add ${pod_subnet[$peer]} via 192.0.2.${peer#m}"
    done
    put "$1" /etc/containerd/config.toml <"$here/nodes/containerd.toml"
    put "$1" /etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "${pod_subnet[$1]}"}}]}
END
    on "$1" 'systemctl start containerd'
    on m1 "docker save localhost/{pause:1,coredns:1,bruit:0.9.0} busybox:1.37 $curl_image" |
        on "$1" 'ctr --namespace k8s.io images import -'

    # The kubelet insists on these settings of the kernel, and on its log. It gets private files, so the host's stay as they are.
    on "$1" 'for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
            kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
            file=$(mktemp -p /run); echo ${setting#*=} >$file; mount --bind $file /proc/sys/${setting%=*}
        done
        ln -s null /dev/kmsg
        mount --mkdir -t tmpfs tmpfs /var/lib/kubelet'
    on "$1" "systemd-run --unit kubelet kubelet --kubeconfig ~/.kube/config --config ~/contrib/procedures/nodes/kubelet.yaml \
            --node-ip 192.0.2.${1#m}
        systemd-run --unit kube-proxy kube-proxy --kubeconfig ~/.kube/config --cluster-cidr $pod_network --oom-score-adj 0 \
            --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0"
}

# Each claim takes a new volume. Local volumes honour fsGroup, and like a new ext4 disk these have a lost+found.
create_volumes() {
    local node number
    kubectl apply --filename - <<END
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer,
 metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END
    for node in "${!pod_subnet[@]}"; do
        on "$node" 'install -d -m 700 /srv/{1..20}/lost+found'
        for number in {1..20}; do
            cat <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: $node-$number}, spec: {storageClassName: local, local: {path: /srv/$number},
 capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce],
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}}}}
END
        done
    done | kubectl create --filename -
}

start_kubernetes() {
    local node
    start_docker
    step "build the image"
    on m1 "$(guide 'docker build')"
    start_control_plane --controllers "*"
    kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 >"$logs.scheduler.log" 2>&1 &

    step "start two nodes and CoreDNS"
    install_programs m1 kubectl coredns
    stand_in localhost/pause:1 '' 'ENTRYPOINT ["sleep", "inf"]'
    stand_in localhost/coredns:1 /usr/bin/coredns
    stand_in "$curl_image" '/usr/bin/curl /usr/bin/dig' 'USER 100'
    boot_engines "${!pod_subnet[@]}"
    for node in "${!pod_subnet[@]}"; do start_node "$node"; done
    create_volumes
    retry kubectl wait --for condition=Ready node/m2 node/m3 --timeout 1s
    kubectl apply --filename "$here/nodes/coredns.yaml"
    kubectl --namespace kube-system rollout status deployment/coredns --timeout 1m
}

# agent NUMBER ARGUMENT...: runs `bruit` in a pod of the StatefulSet.
agent() { kubectl exec --stdin "bruit-$1" -- bruit "${@:2}"; }

# has_agents COUNT STATE: whether the StatefulSet has exactly COUNT pods, and all are `ready`, or all `unready` but running.
has_agents() {
    local -A columns=([ready]='1/1 +Running' [unready]='0/1 +Running')
    local pods
    pods=$(kubectl get pods --selector app=bruit --no-headers)
    echo "$pods"
    [[ $(grep -c . <<<"$pods") == "$1" && $(grep -Ec "${columns[$2]}" <<<"$pods") == "$1" ]]
}

# await_agents COUNT [STATE]
await_agents() { patience=150 retry has_agents "$1" "${2:-ready}"; }

# Starts the agents as the guide does, in a namespace that enforces the level `restricted`.
install_agents() {
    on m1 "$(guide 'kubectl create namespace' | sed '/create namespace/a kubectl label namespace bruit pod-security.kubernetes.io/enforce=restricted')"
    kubectl config set-context --current --namespace bruit
    await_agents 3 unready
}

# While CoreDNS remembers that the seed's name did not exist, `bruit init` is refused.
create_cluster() {
    eventually m1 "$(guide 'bruit init')"
    await_agents 3
}

save_pods() {
    local pod
    kubectl get pods,events --all-namespaces --output wide
    for pod in $(kubectl get pods --output name); do kubectl logs --all-containers --prefix "$pod"; done
    kubectl --namespace kube-system logs deployment/coredns
}
trap 'save_pods >"$logs.pods.log" 2>&1 || true; save_journals' EXIT
