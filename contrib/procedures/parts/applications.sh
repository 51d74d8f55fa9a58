#!/usr/bin/env bash
# docs/kubernetes.md: "Let applications in", "Rotate the key", and the rolling update of "What to expect".

# shellcheck source=../nodes.sh
source "$here/nodes.sh"

api=bruit-api.bruit:8500/v1 local_api=bruit-node.bruit:8500/v1

# app SCRIPT: runs a script in an application's pod, in another namespace than the agents'.
app() { kubectl --namespace default exec app -- sh -ec "$1"; }

# answers PATTERN SCRIPT
answers() { app "$2" | grep -E -- "$1"; }

# statuses COUNT ARGUMENTS: prints the distinct statuses of that many PUT requests, each on a new connection.
statuses() { app "for n in \$(seq $1); do curl -sS -o /dev/null -w '%{http_code}\n' -X PUT $2; done" | sort -u | xargs; }

open_ports() { app 'for port in 7946 7980 8500 8600 9946; do if nc bruit-0.bruit.bruit $port -e true; then echo $port; fi; done' | xargs; }

# Whether the catalog has exactly the running pods of the sample.
lists_web_pods() {
    diff <(app "dig +short web.service.bruit" | sort) \
        <(kubectl get pods --selector app=web --output jsonpath='{range .items[*]}{.status.podIP}{"\n"}{end}' | sort)
}

# update WORKLOAD: looks up the sample in three ways during a rolling update. No lookup may fail twice in a row.
update() {
    local client
    app 'touch /tmp/running'
    app "dns() { dig +short +tries=1 +time=2 \$1 web.service.bruit | grep -q '^203'; }
        coredns() { dns; }
        service() { dns @bruit-api.bruit; }
        http() { curl -fsS -m 2 $api/health/service/web?passing | grep -q Address; }
        for way in coredns service http; do
            while [ -e /tmp/running ]; do
                if \$way; then echo \$way ok; elif \$way; then echo \$way retried; else echo \$way FAILED; fi
                sleep 0.05
            done &
        done
        wait" >lookups &
    client=$!
    kubectl rollout restart "$1"
    kubectl rollout status "$1" --timeout 3m
    app 'rm /tmp/running'
    wait "$client"
    sort lookups | uniq -c | xargs echo '   ' >&3
    [[ $(grep ' ok$' lookups | sort -u | wc -l) == 3 ]]
    if grep FAILED lookups; then wrong "lookups failed despite a retry"; fi
}

start_kubernetes

step "agent.yaml alone opens only gossip and metrics"
install_agents
create_cluster
kubectl --namespace default run app --image "$curl_image" --command -- sleep inf
kubectl --namespace default wait --for condition=Ready pod/app --timeout 1m
on m1 'kubectl apply -f contrib/kubernetes/agent.yaml'
[[ $(kubectl get services --output name) == service/bruit ]]
[[ $(open_ports) == '7946 9946' ]]

step "a pod outside the trusted network is refused, and learns why"
on m1 "$(guide access.yaml)"
retry answers 'add it to consul.trusted_networks' "curl -sS $api/catalog/nodes"
[[ $(statuses 1 "-d blue $api/kv/colour") == 403 ]]

step "a pod in the trusted network writes and reads keys, also after agent.yaml is applied again"
on m1 "sed -i 's|10.244.0.0/16|$pod_network|' bruit/contrib/kubernetes/applications/access.yaml"
on m1 "$(guide access.yaml)"
on m1 'kubectl apply -f contrib/kubernetes/agent.yaml; kubectl rollout status statefulset/bruit'
[[ $(statuses 20 "-d blue $api/kv/colour") == 200 ]]
retry answers '^blue$' "curl -fsS $api/kv/colour?raw"

step "reports and deregistration always reach the node's agent, but not through bruit-api"
worker='{\"Name\": \"worker\", \"Check\": {\"TTL\": \"1h\"}}'
app "curl -fsS -X PUT -d \"$worker\" $local_api/agent/service/register"
[[ $(statuses 120 "$local_api/agent/check/pass/service:worker") == 200 ]]
app "curl -fsS -X PUT -d \"${worker/worker/misplaced}\" $api/agent/service/register"
[[ $(statuses 60 "$api/agent/check/pass/service:misplaced") == '200 404' ]]

step "CoreDNS forwards the domain, and one pod finds another"
address=$(kubectl get service bruit-api --output 'jsonpath={.spec.clusterIP}')
kubectl --namespace kube-system get configmap coredns --output 'jsonpath={.data.Corefile}' >Corefile
manual "$guide" 'bruit:53' | sed "s/CLUSTER-IP/$address/" >>Corefile
kubectl --namespace kube-system create configmap coredns --from-file Corefile --dry-run=client --output yaml | kubectl replace --filename -
patience=150 retry answers '^203' 'dig +short bruit-0.node.bruit'
prints m1 "$(guide web.yaml)" '^hello from web-'
retry lists_web_pods

step "the dashboard is reached through a forwarded port, and not by pods"
on m1 "systemd-run --setenv HOME $(inline 'kubectl port-forward')"
eventually m1 'curl -fsS 127.0.0.1:7980 | grep "<title>"'
prints m1 'curl -sS -w " %{http_code}" -X PUT -d red 127.0.0.1:7980/v1/kv/colour' ' 403$'
[[ $(open_ports) == '7946 8500 8600 9946' ]]

step "a rolling update of the StatefulSet fails no lookup"
update statefulset/bruit

step "nor does one of the nodes' agents, which keep their registrations"
update daemonset/bruit-node
[[ $(statuses 1 "$local_api/agent/check/pass/service:worker") == 200 ]]
[[ $(statuses 1 "$local_api/agent/service/deregister/worker") == 200 ]]
retry answers NXDOMAIN 'dig worker.service.bruit'

step "the catalog follows the application's pods"
kubectl rollout restart deployment/web
kubectl rollout status deployment/web --timeout 2m
retry lists_web_pods
[[ $(agent 0 service ls web | grep -c '^web ') == 2 ]]

step "after a scale-down and a rotation, a new pod joins with the Secret"
kubectl scale statefulset/bruit --replicas 2
await_agents 2
old_keys=$(agent 0 keys ls)
on m1 "$(inline 'kubectl exec bruit-0 -- bruit force-leave')"
on m1 "$(guide 'keys rotate')"
for workload in statefulset/bruit daemonset/bruit-node; do kubectl rollout status "$workload" --timeout 3m; done
kubectl delete pvc data-bruit-2
kubectl scale statefulset/bruit --replicas 3
await_agents 3
[[ $(agent 2 kv get colour) == blue && $(agent 2 keys ls) != "$old_keys" ]]
if agent 0 keys ls --cluster 2>&1 | grep -i outdated; then wrong "a key file is outdated"; fi
retry lists_web_pods

step "the nodes' agents restore a StatefulSet that has lost all its volumes"
kubectl scale statefulset/bruit --replicas 0
await_agents 0
kubectl delete pvc data-bruit-{0,1,2}
kubectl scale statefulset/bruit --replicas 3
await_agents 3
[[ $(agent 0 kv get colour) == blue ]]
retry lists_web_pods
