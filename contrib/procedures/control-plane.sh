#!/usr/bin/env bash
# The control plane of Kubernetes. It runs beside the machines, at 192.0.2.254.

PATH=$cache/kubernetes/bin:$PATH
export HOME=$scratch KUBECONFIG=$scratch/kubeconfig
service_network=198.51.100.0/24 pod_network=203.0.113.0/24

# start_control_plane [OPTION-OF-THE-CONTROLLERS...]
start_control_plane() {
    local token
    step "start etcd, the API server and the controllers"
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >tokens.csv
    openssl genrsa -out accounts.key 2048
    etcd --data-dir etcd >"$logs.etcd.log" 2>&1 &
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --advertise-address 192.0.2.254 \
        --service-cluster-ip-range "$service_network" --token-auth-file tokens.csv --authorization-mode RBAC \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file accounts.key \
        --service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP >"$logs.apiserver.log" 2>&1 &
    retry test -s certificates/apiserver.crt
    kubectl config set-cluster own --server https://192.0.2.254:6443 --certificate-authority certificates/apiserver.crt --embed-certs
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context own --cluster own --user admin
    kubectl config use-context own
    retry kubectl get --raw /readyz
    kubectl version
    kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file certificates/apiserver.crt \
        --service-account-private-key-file accounts.key "$@" >"$logs.controllers.log" 2>&1 &
}
