# Makes the Prometheus Operator scrape the agents of this namespace, as the job NAMESPACE/bruit.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: bruit
  labels:
    # By default, kube-prometheus-stack selects only the monitors that name its Helm release.
    release: kube-prometheus-stack
spec:
  selector:
    matchExpressions:
      - {key: app, operator: In, values: [bruit, bruit-node]}
  # The alert rules and the dashboard recognise an agent that is down by this label.
  podTargetLabels: [app]
  podMetricsEndpoints:
    - port: metrics
