# Alert rules for agents and library nodes. They expect one scrape job per cluster, with a name that starts with `bruit`.
# In Kubernetes, the pod label `app="bruit"` or `app="bruit-node"` also identifies an agent, and a job may have one cluster per `namespace`.
# Scrape mirrors in a separate job, with a name that starts with `bruit-mirror`.
# docs/reference/health.md has the remedy for each health check. Test changes with `promtool test rules alerts.test.yml`.
groups:
  - name: bruit
    rules:
      - alert: BruitAgentDown
        expr: up{job=~"bruit.*", job!~"bruit-mirror.*"} == 0 or up{app=~"bruit|bruit-node"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "Check that the agent is running and that its --metrics address is reachable."

      - alert: BruitAgentRestarting
        expr: changes(bruit_start_time_seconds[30m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} restarts repeatedly"
          description: "Its log gives the reason for each exit."

      - alert: BruitAgentNotReady
        expr: bruit_ready == 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "`bruit health` on that agent prints the cause and the remedy."

      - alert: BruitHealthCheckFailing
        expr: bruit_health_check{check!="responsive"} == 0 unless bruit_health_check{check="progress"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} fails the health check {{ $labels.check }}"
          description: "`bruit health` on that agent prints the cause and the remedy."

      # The metric is 0 until the stall has lasted 45 seconds, so the rule adds no delay.
      - alert: BruitRepairStalled
        expr: bruit_repair_stalled_seconds > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot repair its {{ $labels.data }}, which may be stale"
          description: "Its log and `bruit health` name the peers, the likely cause and the remedy."

      # This check fails briefly after any lost probe, so only its average matters.
      - alert: BruitAgentOverloaded
        expr: avg_over_time(bruit_health_check{check="responsive"}[10m]) < 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps missing probes"
          description: "Check the load and the network of its machine."

      - alert: BruitMembersDead
        expr: max by (job, namespace) (bruit_members{state="dead"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Members of {{ or $labels.namespace $labels.job }} have failed"
          description: "`bruit members --status dead` lists them. Restart them, or remove them with `bruit force-leave`."

      - alert: BruitMembersFlapping
        expr: max by (job, namespace) (increase(bruit_suspicions_total{result="refuted"}[15m])) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Live members of {{ or $labels.namespace $labels.job }} are often suspected"
          description: "Look for packet loss and overloaded machines. `bruit why NAME` explains a suspicion."

      # With partial membership, which exports bruit_cluster_size, each agent lists only its neighbours.
      - alert: BruitMemberListsDiffer
        expr: |
          max by (job, namespace) (bruit_members{state="alive"})
          != min by (job, namespace) (bruit_members{state="alive"})
          unless on (job, namespace) bruit_cluster_size
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The agents of {{ or $labels.namespace $labels.job }} disagree on the members"
          description: "The cluster is partitioned, or an agent has not joined. Compare `bruit members` on several agents."

      # Separate clusters of the same size agree on the number of members, but it is lower than the number of scraped agents.
      # With partial membership, only an agent without any neighbour is certain to be apart.
      - alert: BruitAgentsNotJoined
        expr: |
          (
            count by (job, namespace) (bruit_members{state="alive"})
            > max by (job, namespace) (bruit_members{state="alive"})
            unless on (job, namespace) bruit_cluster_size
          )
          or (count by (job, namespace) (bruit_cluster_size) > 1 and min by (job, namespace) (bruit_members{state="alive"}) <= 1)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The agents of {{ or $labels.namespace $labels.job }} do not form one cluster"
          description: "Compare `bruit members` on several agents. Check `bind` and `join`, and that the key and `label` match."

      - alert: BruitEventsMissed
        expr: increase(bruit_events_total{kind="missed"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has missed events"
          description: "It fell further behind than the event window. Send fewer events, or raise events.max_rate on all agents, which enlarges the window."

      - alert: BruitReplicaNotSynced
        expr: bruit_kv_sync_state{state="synced"} == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The key-value store of {{ $labels.instance }} is not synced"
          description: "Its reads are stale or unavailable. `bruit kv status` shows what it is waiting for."

      # The check `no_split_brain` fails too, but it also fails whenever an old disk returns after a purge.
      - alert: BruitReplicasDiverged
        expr: max by (job, namespace) (bruit_kv_diverged_members) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The key-value replicas of {{ or $labels.namespace $labels.job }} have diverged"
          description: "Writes reach only one side, and either may be stale. Replace no machine, and follow docs/divergence.md."

      - alert: BruitStoreFilling
        expr: max by (job, namespace) (bruit_kv_bytes / bruit_kv_max_bytes) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The key-value store of {{ or $labels.namespace $labels.job }} is over 80 % full"
          description: "Writes are refused at the limit. Raise kv.max on all agents, delete values, or remove old tombstones with `bruit kv purge`."

      - alert: BruitRingsDiffer
        expr: bruit_ring_differs == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} and another member have different hash rings"
          description: "A key can have two owners. Compare `bruit ring ls` on several agents."

      # A service whose instances have all been removed has no samples. Add a rule with absent() for each one that must exist.
      - alert: BruitServiceUnavailable
        expr: max by (job, namespace, service) (bruit_service_healthy_instances) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The service {{ $labels.service }} has no passing instance in {{ or $labels.namespace $labels.job }}"
          description: "`bruit service ls` on its nodes shows why their checks fail."

      - alert: BruitServiceVanished
        expr: max by (job, namespace) (bruit_services_lost) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A service has lost its last instance in {{ or $labels.namespace $labels.job }}"
          description: "`bruit health` names it. To retire its host without this alert, drain or deregister it first."

      - alert: BruitReloadFailed
        expr: bruit_reload_failed == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused its new settings"
          description: "`bruit reload` shows the error. Correct it before the agent restarts."

      - alert: BruitDnsFailing
        expr: |
          sum by (job, instance) (rate(bruit_dns_responses_total{code="servfail"}[5m]))
          / sum by (job, instance) (rate(bruit_dns_responses_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} fails over 5 % of its DNS queries"
          description: "It has no current list of services. `bruit health` on that agent prints the cause and the remedy."

      - alert: BruitCertificateExpiring
        expr: bruit_tls_certificate_expiry_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within 14 days"
          description: "Replace the certificate and run `bruit reload`."

      - alert: BruitKeyFileOutdated
        expr: bruit_key_file_outdated == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The key file of {{ $labels.instance }} is outdated"
          description: "A new agent could not join with it. Put the current key in the file, and reload the agent."

      - alert: BruitKeyRotationUnfinished
        expr: max by (job, namespace) (bruit_key_rotation_unfinished) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A key rotation in {{ or $labels.namespace $labels.job }} is unfinished"
          description: "The old key is still accepted. Run `bruit keys rotate` again, which names the members that hold it up."

      - alert: BruitMirrorDown
        expr: up{job=~"bruit-mirror.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.instance }} cannot be scraped"
          description: "Check that it is running and that its --metrics address is reachable. Its log gives the reason for an exit."

      # The metric is an age, so the rule adds no delay. A key that fails counts towards it.
      - alert: BruitMirrorLagging
        expr: bruit_mirror_lag_seconds > 300
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.instance }} is over five minutes behind"
          description: "Its log names the agent that it cannot reach, or the keys that fail."
