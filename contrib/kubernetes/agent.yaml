# A cluster of agents as a StatefulSet. The pods discover each other through the DNS name of a headless service:
#
#   bruit keys generate --out cluster.key
#   kubectl create secret generic bruit-keys --from-file=cluster.key
#   kubectl apply -f contrib/kubernetes/agent.yaml
#   kubectl rollout status statefulset/bruit
#   kubectl exec bruit-0 -- bruit members
#
# This needs the image of contrib/container/Containerfile, and a default storage class. A pod is ready when it has the key-value
# data and is in contact with another member. The first pod and the last survivor are ready alone, since the service resolves to no
# other pod.
apiVersion: v1
kind: Service
metadata:
  name: bruit
spec:
  clusterIP: None
  # The name resolves to ready pods only. With `true` it also resolves to starting or failing pods, and the first pod is not ready
  # until it is in contact with one of them.
  publishNotReadyAddresses: false
  selector:
    app: bruit
  ports:
    - name: bruit
      protocol: UDP
      port: 7946
    - name: bruit-streams
      protocol: TCP
      port: 7946
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bruit
spec:
  serviceName: bruit
  replicas: 3
  selector:
    matchLabels:
      app: bruit
  template:
    metadata:
      labels:
        app: bruit
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9946"
    spec:
      # On SIGTERM the agent hands off its data and leaves within `leave_within` (10 s), so no `preStop` hook is needed.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
      containers:
        - name: bruit
          image: bruit
          command:
            - bruit
            - agent
            - --bind
            - 0.0.0.0:7946
            - --join
            - bruit:7946
            - --key-file
            - /etc/bruit/cluster.key
            - --data-dir
            - /var/lib/bruit
            # Only the metrics and the probes. The API, which serves the cluster's data, stays on the control socket.
            - --metrics
            - 0.0.0.0:9946
          ports:
            - name: metrics
              containerPort: 9946
          readinessProbe:
            httpGet:
              path: /readyz
              port: 9946
            periodSeconds: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: 9946
          volumeMounts:
            - name: keys
              mountPath: /etc/bruit
              readOnly: true
            - name: data
              mountPath: /var/lib/bruit
            # The control socket, for `kubectl exec`.
            - name: control
              mountPath: /run/bruit
      volumes:
        - name: keys
          secret:
            secretName: bruit-keys
            defaultMode: 0440
        - name: control
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            # During compaction, the log takes up to three times `kv.max` (256 MiB).
            storage: 1Gi
