# Each alert must stay silent at first, and then fire only for the faulty agent or cluster.
rule_files:
  - alerts.yml

tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="bruit", instance="a"}', values: 1 0x10 }
      - { series: 'up{job="bruit", instance="b"}', values: 1x10 }
      - { series: 'up{job="other", instance="c"}', values: 0x10 }
    alert_rule_test:
      - { alertname: BruitAgentDown, eval_time: 2m }
      - alertname: BruitAgentDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: critical }
            exp_annotations:
              summary: "a cannot be scraped"
              description: "Check that the agent is running and that its --metrics address is reachable."

  - interval: 1m
    input_series:
      - { series: 'up{job="pods", app="bruit-node", instance="a"}', values: 0x10 }
      - { series: 'up{job="pods", app="web", instance="b"}', values: 0x10 }
    alert_rule_test:
      - alertname: BruitAgentDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: pods, app: bruit-node, instance: a, severity: critical }
            exp_annotations:
              summary: "a cannot be scraped"
              description: "Check that the agent is running and that its --metrics address is reachable."

  - interval: 1m
    input_series:
      - { series: 'bruit_start_time_seconds{job="bruit", instance="a"}', values: 0+60x10 }
      - { series: 'bruit_start_time_seconds{job="bruit", instance="b"}', values: 0 60x10 }
    alert_rule_test:
      - { alertname: BruitAgentRestarting, eval_time: 3m }
      - alertname: BruitAgentRestarting
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "a restarts repeatedly"
              description: "Its log gives the reason for each exit."

  - interval: 1m
    input_series:
      - { series: 'bruit_ready{job="bruit", instance="a"}', values: 0x15 }
      - { series: 'bruit_ready{job="bruit", instance="b"}', values: 0x5 1x10 }
    alert_rule_test:
      - { alertname: BruitAgentNotReady, eval_time: 9m }
      - alertname: BruitAgentNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: critical }
            exp_annotations:
              summary: "a is not ready"
              description: "`bruit health` on that agent prints the cause and the remedy."

  - interval: 1m
    input_series:
      - { series: 'bruit_health_check{job="bruit", instance="a", check="stored"}', values: 0x10 }
      - { series: 'bruit_health_check{job="bruit", instance="a", check="space"}', values: 1x10 }
      - { series: 'bruit_health_check{job="bruit", instance="a", check="responsive"}', values: 0x10 }
    alert_rule_test:
      - { alertname: BruitHealthCheckFailing, eval_time: 4m }
      - alertname: BruitHealthCheckFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, check: stored, severity: warning }
            exp_annotations:
              summary: "a fails the health check stored"
              description: "`bruit health` on that agent prints the cause and the remedy."

  - interval: 1m
    input_series:
      - { series: 'bruit_health_check{job="bruit", instance="a", check="responsive"}', values: 1x10 0 0 0 1 0x10 }
      - { series: 'bruit_health_check{job="bruit", instance="b", check="responsive"}', values: 1x10 0 1x14 }
    alert_rule_test:
      - { alertname: BruitAgentOverloaded, eval_time: 14m }
      - alertname: BruitAgentOverloaded
        eval_time: 24m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, check: responsive, severity: warning }
            exp_annotations:
              summary: "a keeps missing probes"
              description: "Check the load and the network of its machine."

  - interval: 1m
    input_series:
      - { series: 'bruit_members{job="bruit", instance="a", state="dead"}', values: 0 1x10 }
      - { series: 'bruit_members{job="bruit", instance="b", state="dead"}', values: 0 1x10 }
    alert_rule_test:
      - { alertname: BruitMembersDead, eval_time: 5m }
      - alertname: BruitMembersDead
        eval_time: 7m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "Members of bruit have failed"
              description: "`bruit members --status dead` lists them. Restart them, or remove them with `bruit force-leave`."

  - interval: 1m
    input_series:
      - { series: 'bruit_suspicions_total{job="bruit", instance="a", result="refuted"}', values: 0+0x15 2+2x15 }
    alert_rule_test:
      - { alertname: BruitMembersFlapping, eval_time: 18m }
      - alertname: BruitMembersFlapping
        eval_time: 29m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "Live members of bruit are often suspected"
              description: "Look for packet loss and overloaded machines. `bruit why NAME` explains a suspicion."

  - interval: 1m
    input_series:
      - { series: 'bruit_members{job="bruit", instance="a", state="alive"}', values: 3 1x10 }
      - { series: 'bruit_members{job="bruit", instance="b", state="alive"}', values: 3 2x10 }
      - { series: 'bruit_members{job="bruit-partial", instance="c", state="alive"}', values: 5x10 }
      - { series: 'bruit_members{job="bruit-partial", instance="d", state="alive"}', values: 6x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial", instance="c"}', values: 100x10 }
    alert_rule_test:
      - { alertname: BruitMemberListsDiffer, eval_time: 5m }
      - alertname: BruitMemberListsDiffer
        eval_time: 7m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "The agents of bruit disagree on the members"
              description: "The cluster is partitioned, or an agent has not joined. Compare `bruit members` on several agents."

  - interval: 1m
    input_series:
      - { series: 'bruit_events_total{job="bruit", instance="a", kind="missed"}', values: 0x3 7x5 }
      - { series: 'bruit_events_total{job="bruit", instance="a", kind="new"}', values: 0+9x9 }
    alert_rule_test:
      - { alertname: BruitEventsMissed, eval_time: 3m }
      - alertname: BruitEventsMissed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, kind: missed, severity: warning }
            exp_annotations:
              summary: "a has missed events"
              description: "It fell further behind than the event window. Send fewer events, or raise events.max_rate on all agents, which enlarges the window."

  - interval: 1m
    input_series:
      - { series: 'bruit_kv_sync_state{job="bruit", instance="a", state="synced"}', values: 0x20 }
      - { series: 'bruit_kv_sync_state{job="bruit", instance="a", state="degraded"}', values: 0x20 }
    alert_rule_test:
      - { alertname: BruitReplicaNotSynced, eval_time: 14m }
      - alertname: BruitReplicaNotSynced
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, state: synced, severity: warning }
            exp_annotations:
              summary: "The key-value store of a is not synced"
              description: "Its reads are stale or unavailable. `bruit kv status` shows what it is waiting for."

  - interval: 1m
    input_series:
      - { series: 'bruit_kv_bytes{job="bruit", instance="a"}', values: 80x5 81x10 }
      - { series: 'bruit_kv_max_bytes{job="bruit", instance="a"}', values: 100x16 }
    alert_rule_test:
      - { alertname: BruitStoreFilling, eval_time: 10m }
      - alertname: BruitStoreFilling
        eval_time: 12m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "The key-value store of bruit is over 80 % full"
              description: "Writes are refused at the limit. Raise kv.max on all agents, delete values, or remove old tombstones with `bruit kv purge`."

  - interval: 1m
    input_series:
      - { series: 'bruit_ring_differs{job="bruit", instance="a"}', values: 1x10 }
      - { series: 'bruit_ring_differs{job="bruit", instance="b"}', values: 1 0x9 }
    alert_rule_test:
      - { alertname: BruitRingsDiffer, eval_time: 4m }
      - alertname: BruitRingsDiffer
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "a and another member have different hash rings"
              description: "A key can have two owners. Compare `bruit ring ls` on several agents."

  - interval: 1m
    input_series:
      - { series: 'bruit_service_healthy_instances{job="bruit", instance="a", service="web"}', values: 2 0x10 }
      - { series: 'bruit_service_healthy_instances{job="bruit", instance="a", service="db"}', values: 0x10 }
      - { series: 'bruit_service_healthy_instances{job="bruit", instance="b", service="db"}', values: 1x10 }
    alert_rule_test:
      - { alertname: BruitServiceUnavailable, eval_time: 2m }
      - alertname: BruitServiceUnavailable
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: bruit, service: web, severity: critical }
            exp_annotations:
              summary: "The service web has no passing instance in bruit"
              description: "`bruit service ls` on its nodes shows why their checks fail."

  - interval: 1m
    input_series:
      - { series: 'bruit_dns_responses_total{job="bruit", instance="a", code="servfail"}', values: 0+10x15 }
      - { series: 'bruit_dns_responses_total{job="bruit", instance="a", code="noerror"}', values: 0+90x15 }
      - { series: 'bruit_dns_responses_total{job="bruit", instance="b", code="servfail"}', values: 0+1x15 }
      - { series: 'bruit_dns_responses_total{job="bruit", instance="b", code="noerror"}', values: 0+99x15 }
    alert_rule_test:
      - { alertname: BruitDnsFailing, eval_time: 4m }
      - alertname: BruitDnsFailing
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "a fails over 5 % of its DNS queries"
              description: "It has no current list of services. `bruit health` on that agent prints the cause and the remedy."

  - interval: 1m
    input_series:
      - { series: 'bruit_tls_certificate_expiry_seconds{job="bruit", instance="a"}', values: 1209900x10 }
    alert_rule_test:
      - { alertname: BruitCertificateExpiring, eval_time: 4m }
      - alertname: BruitCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "The TLS certificate of a expires within 14 days"
              description: "Replace the certificate and run `bruit reload`."

  - interval: 1m
    input_series:
      - { series: 'bruit_members{job="bruit-lone", instance="a", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="bruit-lone", instance="b", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="bruit-halves", instance="a", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-halves", instance="b", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-halves", instance="c", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-halves", instance="d", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-whole", instance="a", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-whole", instance="b", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-single", instance="a", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="bruit-partly-scraped", instance="a", state="alive"}', values: 5x10 }
      - { series: 'bruit_members{job="bruit-partly-scraped", instance="b", state="alive"}', values: 5x10 }
      - { series: 'bruit_members{job="bruit-partial", instance="a", state="alive"}', values: 2x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial", instance="a"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-partial", instance="b", state="alive"}', values: 2x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial", instance="b"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-partial", instance="c", state="alive"}', values: 2x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial", instance="c"}', values: 2x10 }
      - { series: 'bruit_members{job="bruit-partial-lone", instance="a", state="alive"}', values: 1x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial-lone", instance="a"}', values: 1x10 }
      - { series: 'bruit_members{job="bruit-partial-lone", instance="b", state="alive"}', values: 1x10 }
      - { series: 'bruit_cluster_size{job="bruit-partial-lone", instance="b"}', values: 1x10 }
    alert_rule_test:
      - { alertname: BruitAgentsNotJoined, eval_time: 4m }
      - alertname: BruitAgentsNotJoined
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: bruit-lone, severity: critical }
            exp_annotations:
              summary: "The agents of bruit-lone do not form one cluster"
              description: "Compare `bruit members` on several agents. Check `bind` and `join`, and that the key and `label` match."
          - exp_labels: { job: bruit-halves, severity: critical }
            exp_annotations:
              summary: "The agents of bruit-halves do not form one cluster"
              description: "Compare `bruit members` on several agents. Check `bind` and `join`, and that the key and `label` match."
          - exp_labels: { job: bruit-partial-lone, severity: critical }
            exp_annotations:
              summary: "The agents of bruit-partial-lone do not form one cluster"
              description: "Compare `bruit members` on several agents. Check `bind` and `join`, and that the key and `label` match."

  - interval: 1m
    input_series:
      - { series: 'bruit_key_file_outdated{job="bruit", instance="a"}', values: 1x70 }
      - { series: 'bruit_key_file_outdated{job="bruit", instance="b"}', values: 1x30 0x40 }
    alert_rule_test:
      - { alertname: BruitKeyFileOutdated, eval_time: 59m }
      - alertname: BruitKeyFileOutdated
        eval_time: 61m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "The key file of a is outdated"
              description: "A new agent could not join with it. Put the current key in the file, and reload the agent."

  - interval: 1m
    input_series:
      - { series: 'bruit_key_rotation_unfinished{job="bruit", instance="a"}', values: 1x20 }
      - { series: 'bruit_key_rotation_unfinished{job="bruit", instance="b"}', values: 0x20 }
      - { series: 'bruit_key_rotation_unfinished{job="bruit-finished", instance="c"}', values: 1x2 0x18 }
    alert_rule_test:
      - { alertname: BruitKeyRotationUnfinished, eval_time: 14m }
      - alertname: BruitKeyRotationUnfinished
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "A key rotation in bruit is unfinished"
              description: "The old key is still accepted. Run `bruit keys rotate` again, which names the members that hold it up."

  - interval: 1m
    input_series:
      - { series: 'bruit_repair_stalled_seconds{job="bruit", instance="a", data="keys"}', values: 0 0 50+60x8 }
      - { series: 'bruit_repair_stalled_seconds{job="bruit", instance="b", data="keys"}', values: 0x10 }
      - { series: 'bruit_health_check{job="bruit", instance="a", check="progress"}', values: 1 1 0x8 }
    alert_rule_test:
      - { alertname: BruitRepairStalled, eval_time: 1m }
      - { alertname: BruitHealthCheckFailing, eval_time: 9m }
      - alertname: BruitRepairStalled
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, data: keys, severity: critical }
            exp_annotations:
              summary: "a cannot repair its keys, which may be stale"
              description: "Its log and `bruit health` name the peers, the likely cause and the remedy."

  - interval: 1m
    input_series:
      - { series: 'bruit_services_lost{job="bruit", instance="a"}', values: 0 1x5 }
      - { series: 'bruit_services_vanished{job="deregistered", instance="b"}', values: 0 1x5 }
      - { series: 'bruit_reload_failed{job="bruit", instance="a"}', values: 0 1x5 }
    alert_rule_test:
      - alertname: BruitServiceVanished
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: bruit, severity: warning }
            exp_annotations:
              summary: "A service has lost its last instance in bruit"
              description: "`bruit health` names it. To retire its host without this alert, drain or deregister it first."
      - alertname: BruitReloadFailed
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: bruit, instance: a, severity: warning }
            exp_annotations:
              summary: "a has refused its new settings"
              description: "`bruit reload` shows the error. Correct it before the agent restarts."

  - interval: 1m
    input_series:
      - { series: 'bruit_kv_diverged_members{job="bruit", instance="a"}', values: 0 2x10 }
      - { series: 'bruit_kv_diverged_members{job="bruit", instance="b"}', values: 0 1x10 }
      - { series: 'bruit_kv_diverged_members{job="bruit-old-disk", instance="c"}', values: 0x10 }
      - { series: 'bruit_health_check{job="bruit-old-disk", instance="c", check="no_split_brain"}', values: 0x10 }
    alert_rule_test:
      - { alertname: BruitReplicasDiverged, eval_time: 2m }
      - alertname: BruitReplicasDiverged
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: bruit, severity: critical }
            exp_annotations:
              summary: "The key-value replicas of bruit have diverged"
              description: "Writes reach only one side, and either may be stale. Replace no machine, and follow docs/divergence.md."

  # One job scrapes two whole clusters in different namespaces. Only one of them has a failing service and a dead member.
  - interval: 1m
    input_series:
      - { series: 'bruit_members{job="pods", namespace="blue", instance="a", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="pods", namespace="blue", instance="b", state="alive"}', values: 2x10 }
      - { series: 'bruit_members{job="pods", namespace="green", instance="c", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="pods", namespace="green", instance="c", state="dead"}', values: 1x10 }
      - { series: 'bruit_service_healthy_instances{job="pods", namespace="blue", instance="a", service="web"}', values: 1x10 }
      - { series: 'bruit_service_healthy_instances{job="pods", namespace="green", instance="c", service="web"}', values: 0x10 }
    alert_rule_test:
      - { alertname: BruitAgentsNotJoined, eval_time: 9m }
      - { alertname: BruitMemberListsDiffer, eval_time: 9m }
      - alertname: BruitMembersDead
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: pods, namespace: green, severity: warning }
            exp_annotations:
              summary: "Members of green have failed"
              description: "`bruit members --status dead` lists them. Restart them, or remove them with `bruit force-leave`."
      - alertname: BruitServiceUnavailable
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: pods, namespace: green, service: web, severity: critical }
            exp_annotations:
              summary: "The service web has no passing instance in green"
              description: "`bruit service ls` on its nodes shows why their checks fail."

  # A cluster with partial membership does not hide a split in another namespace.
  - interval: 1m
    input_series:
      - { series: 'bruit_members{job="pods", namespace="blue", instance="a", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="pods", namespace="blue", instance="b", state="alive"}', values: 1x10 }
      - { series: 'bruit_members{job="pods", namespace="green", instance="c", state="alive"}', values: 1x10 }
      - { series: 'bruit_cluster_size{job="pods", namespace="green", instance="c"}', values: 1x10 }
    alert_rule_test:
      - alertname: BruitAgentsNotJoined
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: pods, namespace: blue, severity: critical }
            exp_annotations:
              summary: "The agents of blue do not form one cluster"
              description: "Compare `bruit members` on several agents. Check `bind` and `join`, and that the key and `label` match."

  # A mirror is not reported as an agent, nor an agent as a mirror.
  - interval: 1m
    input_series:
      - { series: 'up{job="bruit-mirrors", instance="a"}', values: 1 0x10 }
      - { series: 'up{job="bruit-mirrors", instance="b"}', values: 1x10 }
      - { series: 'up{job="bruit", instance="c"}', values: 1x4 0x6 }
    alert_rule_test:
      - { alertname: BruitMirrorDown, eval_time: 2m }
      - { alertname: BruitAgentDown, eval_time: 4m }
      - alertname: BruitMirrorDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: bruit-mirrors, instance: a, severity: warning }
            exp_annotations:
              summary: "The mirror a cannot be scraped"
              description: "Check that it is running and that its --metrics address is reachable. Its log gives the reason for an exit."

  - interval: 1m
    input_series:
      - { series: 'bruit_mirror_lag_seconds{job="bruit-mirrors", instance="a"}', values: 0+60x10 }
      - { series: 'bruit_mirror_lag_seconds{job="bruit-mirrors", instance="b"}', values: 0+60x4 10x6 }
    alert_rule_test:
      - { alertname: BruitMirrorLagging, eval_time: 5m }
      - alertname: BruitMirrorLagging
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: bruit-mirrors, instance: a, severity: warning }
            exp_annotations:
              summary: "The mirror a is over five minutes behind"
              description: "Its log names the agent that it cannot reach, or the keys that fail."
