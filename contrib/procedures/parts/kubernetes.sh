#!/usr/bin/env bash
# Applies contrib/kubernetes to a control plane without nodes, so its pods are admitted but never run.

PATH=$cache/kubernetes/bin:$PATH
export HOME=$scratch KUBECONFIG=$scratch/kubeconfig
manifests=$repository/contrib/kubernetes

# has_pods SELECTOR COUNT
has_pods() { [[ $(kubectl get pods --selector "$1" --output name | wc -l) == "$2" ]]; }

step "start etcd, the API server and the controllers"
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
openssl genrsa -out accounts.key 2048
etcd --data-dir etcd >"$logs.etcd.log" 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --advertise-address 192.0.2.254 \
    --service-cluster-ip-range 198.51.100.0/24 --token-auth-file tokens.csv --authorization-mode RBAC \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file accounts.key \
    --service-account-signing-key-file accounts.key >"$logs.apiserver.log" 2>&1 &
retry test -s certificates/apiserver.crt
kubectl config set-cluster own --server https://192.0.2.254:6443 --certificate-authority certificates/apiserver.crt
kubectl config set-credentials admin --token "$token"
kubectl config set-context own --cluster own --user admin --namespace gossip
kubectl config use-context own
retry kubectl get --raw /readyz
kubectl version
kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers statefulset,job,serviceaccount >"$logs.controllers.log" 2>&1 &

step "the namespace enforces the level restricted"
kubectl create namespace gossip
kubectl label namespace gossip pod-security.kubernetes.io/{enforce,warn}=restricted
retry kubectl get serviceaccount default
refusal=$(kubectl run unrestricted --image none 2>&1) && wrong "an unrestricted pod was admitted"
[[ $refusal == *'violates PodSecurity "restricted'* ]] || wrong "$refusal"

step "the manifests pass strict validation without a warning"
kubectl apply --validate=strict --warnings-as-errors --filename "$manifests"

step "the controllers create the pods and the volume claims"
retry has_pods app=bruit 3
kubectl get persistentvolumeclaims data-bruit-{0,1,2}
retry has_pods job-name=bruit-sweep 4
has_pods job-name=bruit-sweep-report 0
kubectl patch job/bruit-sweep-report -p '{"spec":{"suspend":false}}'
retry has_pods job-name=bruit-sweep-report 1
kubectl scale statefulset/bruit --replicas 4
retry has_pods app=bruit 4

step "each pod has resource requests, a tagged image and no variables of Services"
kubectl get pods --output jsonpath='{range .items[*]}{.status.qosClass} {.spec.enableServiceLinks} {..image}{"\n"}{end}' | tee pods
[[ $(grep -Ec '^Burstable false [^ ]+:[0-9][^ ]*$' pods) == 9 ]]
