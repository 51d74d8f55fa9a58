#!/usr/bin/env bash
# docs/kubernetes.md: "Compose". Also the queries of the Grafana dashboard.

# shellcheck source=../docker.sh
source "$here/docker.sh"

compose='cd bruit/contrib/container; docker compose'
lookup='dig @127.0.0.1 -p 8600 web.service.bruit'
client='docker run --rm --network bruit_default localhost/client'
write="$client curl -sS -w ' %{http_code}' -X PUT -d green bruit-1:8500/v1/kv/shade"

assert_data() {
    local number
    for number in 1 2 3; do
        prints m1 "$compose exec -T bruit-$number sh -c 'bruit wait --ready --timeout 1m && bruit kv get colour'" '^blue$'
    done
}

# query EXPRESSION: prints the labels of the results, with the variables that Grafana would set.
query() {
    sed 's/$job/bruit/g; s/$instance/.*/g; s/$__rate_interval/1m/g' <<<"$1" |
        on m1 'curl -fsS --data-urlencode query@- 127.0.0.1:9090/api/v1/query | jq -c ".data.result[].metric"'
}

# panel TITLE
panel() {
    query "$(on m1 "jq -r '.panels[] | select(.title == \"$1\").targets[0].expr' contrib/grafana/dashboard.json" </dev/null)"
}

# shows TITLE PATTERN
shows() { panel "$1" | grep -E -- "$2"; }

start_docker
stand_in localhost/client '/usr/bin/curl /usr/bin/dig'
stand_in prom/prometheus /usr/bin/prometheus 'USER 65534' 'WORKDIR /prometheus' \
    'ENTRYPOINT ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]'

step "build the image, and start"
on m1 "$(guide 'docker compose build')"
on m1 "$compose up --detach --wait"
on m1 "$compose exec -T bruit-1 bruit kv put colour blue"

step "the host and a container find the sample service by DNS"
address=$(on m1 "$lookup +short | tail -n 1")
prints m1 "curl -fsS $address:8080" '^hello from web$'
prints m1 "$lookup +short +tcp SRV" '^1 1 8080 '
prints m1 "$client dig @bruit-1 -p 8600 +short web.service.bruit" "^$address\$"

step "the dashboard is read-only, and all ports are on the host's loopback"
prints m1 'curl -fsS 127.0.0.1:7980' '<title>'
prints m1 'curl -fsS 127.0.0.1:7980/v1/services/web' '"healthy":true'
prints m1 'curl -sS -w " %{http_code}" -X PUT -d red 127.0.0.1:7980/v1/kv/colour' ' 403$'
prints m1 "$compose ps --format json | jq -r '.Publishers[]?.URL' | sort -u | xargs" '^127.0.0.1$'

step "containers read, and write and register only once their network is trusted"
prints m1 "$client curl -fsS bruit-1:8500/v1/kv/colour?raw" '^blue$'
prints m1 "$write" ' 403$'
on m1 "$(guide TRUSTED_NETWORK | sed 's|^cd bruit|&/contrib/container|')"
assert_data
prints m1 "$write" '^true\s* 200$|^ 200$'
on m1 "$client curl -fsS -X PUT bruit-1:8500/v1/agent/service/register \
    -d '{\"Name\": \"api\", \"Address\": \"$address\", \"Port\": 8080, \"Check\": {\"TCP\": \"$address:8080\", \"Interval\": \"1s\"}}'"
on m1 "$compose exec -T bruit-2 bruit wait --service api --timeout 30s"

step "Grafana's panels name a killed agent, its alert and a service without a healthy instance"
retry shows 'Healthy instances' '"api"'
for title in 'Agents down' 'Services without a healthy instance'; do retry eval "[[ \$(panel '$title'; echo ok) == ok ]]"; done
on m1 "$compose kill bruit-3 web"
retry shows 'Agents down' '"instance":"bruit-3:9946"'
retry shows 'Services without a healthy instance' '"service":"web"'
patience=150 retry shows Alerts '"alertname":"BruitAgentDown".*"instance":"bruit-3:9946"'
prints m1 "$lookup" 'ANSWER: 0,'

step "every other panel has data, except the one for TLS"
mapfile -t titles < <(on m1 "jq -r '.panels[] | select(.targets).title' contrib/grafana/dashboard.json | grep -v TLS")
((${#titles[@]} > 25))
for title in "${titles[@]}"; do retry shows "$title" .; done

step "down and up keep the keys and the history of Prometheus"
on m1 "$compose down; docker compose up --detach"
assert_data
retry eval "query 'max_over_time(bruit_members{state=\"dead\"}[1h]) > 0' | grep bruit-1"

step "all agents are killed, and one loses its volume"
on m1 "$compose kill; docker compose rm --force bruit-3; docker volume rm bruit_data-3; docker compose up --detach"
assert_data
eventually m1 "curl -fsS \$($lookup +short | tail -n 1):8080"
