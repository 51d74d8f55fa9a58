#!/usr/bin/env bash
# Applies contrib/kubernetes to a control plane without nodes, so its pods are admitted but never run.

# shellcheck source=../control-plane.sh
source "$here/control-plane.sh"
manifests=$repository/contrib/kubernetes

# has_pods SELECTOR COUNT
has_pods() { [[ $(kubectl get pods --selector "$1" --output name | wc -l) == "$2" ]]; }

start_control_plane --controllers statefulset,job,serviceaccount
kubectl config set-context --current --namespace gossip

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
