# Three agents with a generated key, a sample web service, and a Prometheus server that evaluates the alert rules.
# docs/kubernetes.md has the steps. `docker compose down` keeps the key and the data. With `--volumes` it deletes them.
name: bruit

x-agent: &agent
  image: localhost/bruit
  pull_policy: never
  command:
    - agent
    - --bind=0.0.0.0:7946
    - --join=bruit-1:7946,bruit-2:7946,bruit-3:7946
    - --bootstrap-expect=3
    - --key-file=/etc/bruit/cluster.key
    - --data-dir=/var/lib/bruit
    - --metrics=0.0.0.0:9946
  depends_on:
    key:
      condition: service_completed_successfully
  healthcheck:
    test: [CMD, bruit, wait, --ready, --timeout=2s]
    interval: 5s
    start_period: 1m
  restart: unless-stopped
  # Longer than `leave_within` (10 s), in which an agent hands over its data and leaves.
  stop_grace_period: 20s

services:
  # Generates the cluster key at the first start.
  key:
    image: localhost/bruit
    build:
      context: ../..
      dockerfile: contrib/container/Containerfile
    entrypoint: [sh, -c, "test -e /etc/bruit/cluster.key || bruit keys generate --out /etc/bruit/cluster.key"]
    volumes: ["key:/etc/bruit"]

  # The host name is the node name, so a recreated container rejoins as the same member.
  bruit-1:
    <<: *agent
    hostname: bruit-1
    volumes: ["key:/etc/bruit:ro", "data-1:/var/lib/bruit", "./services:/etc/services.d:ro"]
    # This agent serves the applications. They all use the same one, because an instance belongs to the agent that registered it.
    environment:
      BRUIT_SERVICES_DIR: /etc/services.d
      # The dashboard. Every container of this project can read through it, and through Consul's API.
      BRUIT_HTTP: 0.0.0.0:7980
      BRUIT_HTTP_AUTH: read-only
      BRUIT_DNS_ADDRESS: 0.0.0.0:8600
      # Do not publish this port: Docker would give its clients an address in the trusted network.
      BRUIT_CONSUL_ADDRESS: 0.0.0.0:8500
      BRUIT_CONSUL_HOST_NAMES: bruit-1
      BRUIT_CONSUL_TRUSTED_NETWORKS: ${TRUSTED_NETWORK:-}
      BRUIT_CHECK_NETWORKS: ${TRUSTED_NETWORK:-}
    ports: ["127.0.0.1:7980:7980", "127.0.0.1:8600:8600/udp", "127.0.0.1:8600:8600/tcp"]
  bruit-2:
    <<: *agent
    hostname: bruit-2
    volumes: ["key:/etc/bruit:ro", "data-2:/var/lib/bruit"]
  bruit-3:
    <<: *agent
    hostname: bruit-3
    volumes: ["key:/etc/bruit:ro", "data-3:/var/lib/bruit"]

  # Registered by services/web.toml.
  web:
    image: docker.io/library/busybox:1.37
    command: [sh, -c, "echo hello from web >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"]
    user: "65534"
    init: true
    restart: unless-stopped

  prometheus:
    image: docker.io/prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]

volumes:
  key:
  data-1:
  data-2:
  data-3:
  prometheus:
