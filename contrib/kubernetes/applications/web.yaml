# A sample application whose pods register as instances of `web`. To register your own, copy the container `register`, or point a
# client library for Consul at the same address. From another namespace, add that of the agents, `bruit-node.bruit:8500`, and
# give your namespace the label `bruit-client=true`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 2
  selector:
    matchLabels:
      app: web
  template:
    metadata:
      labels:
        app: web
    spec:
      terminationGracePeriodSeconds: 5
      # A service stays available during an update of the nodes' agents only if it has instances on several nodes.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: web
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: web
          image: docker.io/library/busybox:1.37
          command: [sh, -c, 'echo "hello from $HOSTNAME" >/tmp/index.html && exec httpd -f -p 8080 -h /tmp']
          securityContext: &unprivileged
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
        - name: register
          image: docker.io/curlimages/curl:8.11.1
          securityContext: *unprivileged
          env:
            - name: AGENT
              value: http://bruit-node:8500/v1/agent/service
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Each pod needs its own ID and address. The agent removes the instance of a pod that vanishes without deregistering.
            - name: INSTANCE
              value: |
                {
                  "Name": "web", "ID": "$(POD_NAME)", "Address": "$(POD_IP)", "Port": 8080,
                  "Check": {"HTTP": "http://$(POD_IP):8080/", "Interval": "2s", "DeregisterCriticalServiceAfter": "1m"}
                }
          command:
            - sh
            - -c
            - |
              put() { curl --silent --show-error --fail-with-body --max-time 2 --request PUT "$@"; }
              # A URL needs brackets around an IPv6 address.
              case $POD_IP in *:*) INSTANCE=$(echo "$INSTANCE" | sed "s|//$POD_IP|//[$POD_IP]|") ;; esac
              trap 'put "$AGENT/deregister/$POD_NAME"; exit' TERM
              # Registering again changes nothing, unless the agent has removed the instance after a long failure.
              while true; do
                until put --data "$INSTANCE" "$AGENT/register"; do sleep 1; done
                touch /tmp/registered
                sleep 60 & wait
              done
          readinessProbe:
            exec:
              command: [test, -e, /tmp/registered]
            periodSeconds: 2
