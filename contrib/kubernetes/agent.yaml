# A cluster of agents as a StatefulSet. The pods discover each other through the DNS name of a headless service.
# docs/kubernetes.md has the steps. This file opens only gossip and metrics; applications/access.yaml lets applications in.
#
# It needs a default storage class, the Secret `bruit-keys`, and the image of contrib/container/Containerfile.
# The pods meet the Pod Security level `restricted`. A pod is ready when it has found the cluster and has its data.
apiVersion: v1
kind: Service
metadata:
  name: bruit
spec:
  clusterIP: None
  # Pods have to find each other before they can be ready. Applications must therefore not use this service.
  publishNotReadyAddresses: true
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
  labels:
    app.kubernetes.io/name: bruit
spec:
  serviceName: bruit
  replicas: 3
  # Start all pods at once, because the first may need the data of the others to become ready. Updates still go one by one.
  podManagementPolicy: Parallel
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
      # Covers the `preStop` hook, and `leave_within` (10 s), in which the agent hands off its data and leaves.
      terminationGracePeriodSeconds: 30
      # Keep the replicas on different machines where possible.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: bruit
      # Kubernetes would otherwise set variables such as BRUIT_PORT for each Service, which look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: bruit
          image: localhost/bruit:0.9.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          # For the default `kv.max`. There is no CPU limit, because a throttled agent misses probes.
          resources:
            requests:
              cpu: 100m
              memory: 600Mi
          command:
            - bruit
            - agent
            # `[::]` serves IPv4 and IPv6. Write `0.0.0.0` in all manifests if the nodes boot with `ipv6.disable=1`.
            - --bind
            - "[::]:7946"
            # With the final dot, no lookup leaves the cluster's DNS. Replace `cluster.local` if your cluster has another domain.
            - --join
            - bruit.$(POD_NAMESPACE).svc.cluster.local.:7946
            # Pods with empty volumes never form a cluster by themselves. Do not run `bruit init` from a hook or a job.
            - --bootstrap
            - manual
            - --key-file
            - /etc/bruit/cluster.key
            - --data-dir
            - /var/lib/bruit
            # Only the metrics and the probes. The API, which serves the cluster's data, stays on the control socket.
            - --metrics
            - "[::]:9946"
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Clients may use Consul's API only under these names, or by address. They have no effect without the ConfigMap below.
            - name: BRUIT_CONSUL_HOST_NAMES
              value: bruit-api,bruit-api.$(POD_NAMESPACE),bruit-api.$(POD_NAMESPACE).svc,bruit-api.$(POD_NAMESPACE).svc.cluster.local
          # From applications/access.yaml.
          envFrom:
            - configMapRef:
                name: bruit-access
                optional: true
          # The agent would otherwise exit before the nodes have stopped sending it the requests for a Service.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "5"]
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
---
# Draining machines stops one agent at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: bruit
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: bruit
