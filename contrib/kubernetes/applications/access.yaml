# Lets applications use the cluster of ../agent.yaml. docs/kubernetes.md has the steps.
#
# Every pod that the NetworkPolicy admits may then read and write any key, register or remove any instance, and have checks send
# requests to other pods. So may the nodes, and whatever they forward, if they use an address in the trusted network.
# A network plugin that does not enforce policies admits all pods.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: bruit-clients
spec:
  podSelector:
    matchExpressions:
      - {key: app, operator: In, values: [bruit, bruit-node]}
  policyTypes: [Ingress]
  ingress:
    # Gossip, which needs the cluster key, and the metrics and probes.
    - ports:
        - {protocol: UDP, port: 7946}
        - {protocol: TCP, port: 7946}
        - {protocol: TCP, port: 9946}
    # The pods of this namespace, and of those with the label.
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              bruit-client: "true"
      ports:
        - {protocol: TCP, port: 8500}
        - {protocol: UDP, port: 8600}
        - {protocol: TCP, port: 8600}
    # CoreDNS, which forwards the lookups of all pods.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: kube-system
          podSelector:
            matchLabels:
              k8s-app: kube-dns
      ports:
        - {protocol: UDP, port: 8600}
        - {protocol: TCP, port: 8600}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: bruit-access
# The agents read these settings when their pods start.
data:
  # Replace this with the pod network of your cluster. The agent names the address of a client that it refuses.
  BRUIT_CONSUL_TRUSTED_NETWORKS: 10.244.0.0/16
  BRUIT_CONSUL_ADDRESS: "[::]:8500"
  # Successive requests of a watch can reach different agents, whose indexes must therefore agree.
  BRUIT_CONSUL_KEY_INDEXES: hash
  BRUIT_DNS_ADDRESS: "[::]:8600"
  # The dashboard, for `kubectl port-forward`.
  BRUIT_HTTP: 127.0.0.1:7980
  BRUIT_HTTP_AUTH: read-only
---
# For keys and lookups. Each connection goes to any ready agent of the StatefulSet, so do not register instances here.
apiVersion: v1
kind: Service
metadata:
  name: bruit-api
spec:
  selector:
    app: bruit
  ports:
    - name: consul
      port: 8500
    - name: dns
      protocol: UDP
      port: 53
      targetPort: 8600
    - name: dns-tcp
      protocol: TCP
      port: 53
      targetPort: 8600
---
# For registration. A pod always reaches the agent on its own node, and no host port is opened.
apiVersion: v1
kind: Service
metadata:
  name: bruit-node
spec:
  internalTrafficPolicy: Local
  selector:
    app: bruit-node
  ports:
    - name: consul
      port: 8500
---
# No pod of a node can register without that node's agent, so on a full node the agent displaces ordinary pods.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: bruit-node
value: 1000000
---
# An agent on each node, which owns and checks the instances of that node's pods. Give it the tolerations of your applications.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: bruit-node
  labels:
    app.kubernetes.io/name: bruit
spec:
  # A node's instances are unlisted while its agent is replaced. This pause lets them return everywhere before the next node's go.
  minReadySeconds: 5
  selector:
    matchLabels:
      app: bruit-node
  template:
    metadata:
      labels:
        app: bruit-node
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9946"
        # The autoscaler then stops the agent before it removes the node, so the agent leaves instead of failing.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "true"
    spec:
      priorityClassName: bruit-node
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        # `fsGroup` does not apply to a host path.
        - name: own-data
          image: &image localhost/bruit:0.9.0
          command: [install, -d, -o, "65534", -g, "65534", -m, "750", /var/lib/bruit]
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [CHOWN, FOWNER]
          env:
            - &namespace
              name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          volumeMounts:
            - &data
              name: data
              mountPath: /var/lib/bruit
              subPathExpr: $(POD_NAMESPACE)
      containers:
        - name: bruit
          image: *image
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          # For the default `kv.max`, because every agent holds all keys.
          resources:
            requests:
              cpu: 100m
              memory: 600Mi
          command:
            - bruit
            - agent
            - --node=$(NODE_NAME)
            - --bind=[::]:7946
            - --join=bruit.$(POD_NAMESPACE).svc.cluster.local.:7946
            - --bootstrap=manual
            - --key-file=/etc/bruit/cluster.key
            - --data-dir=/var/lib/bruit
            - --metrics=[::]:9946
          envFrom:
            - configMapRef:
                name: bruit-access
          env:
            - *namespace
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: BRUIT_CONSUL_HOST_NAMES
              value: bruit-node,bruit-node.$(POD_NAMESPACE),bruit-node.$(POD_NAMESPACE).svc,bruit-node.$(POD_NAMESPACE).svc.cluster.local
            # Lets checks reach the pods.
            - name: BRUIT_CHECK_NETWORKS
              value: $(BRUIT_CONSUL_TRUSTED_NETWORKS)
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
            - *data
            - name: control
              mountPath: /run/bruit
      volumes:
        - name: keys
          secret:
            secretName: bruit-keys
            defaultMode: 0440
        # Registrations must outlive the agent's pod, because most applications register only once. A host path needs the
        # Pod Security level `privileged`. It also holds all keys: delete it on each node when you remove the cluster.
        - name: data
          hostPath:
            path: /var/lib/bruit-node
            type: DirectoryOrCreate
        - name: control
          emptyDir: {}
