# A simulator sweep as an indexed Job with one shard per pod, and its report as a suspended Job:
#
#   kubectl apply -f contrib/kubernetes/sweep.yaml
#   kubectl wait --for=jsonpath='{.status.conditions[-1:].status}'=True --timeout=24h job/bruit-sweep
#   kubectl patch job/bruit-sweep-report -p '{"spec":{"suspend":false}}'
#   kubectl logs --follow job/bruit-sweep-report
#
# This needs an image with `bruit` on its PATH, and a volume claim that several pods can write to. A restarted pod runs only the
# missing runs. `completions` must equal the number of shards. The `kubectl wait` returns when the job has either completed or
# failed; the report of a failed job is marked as unfinished. To extend the sweep, delete both jobs, add runs or values, and apply
# this file again. To build the image from contrib/container/Containerfile, pass `--build-arg FEATURES=lab`; push it to your
# registry, and set `image` in both jobs.
apiVersion: batch/v1
kind: Job
metadata:
  name: bruit-sweep
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  template:
    spec:
      restartPolicy: OnFailure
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
        - name: sweep
          image: localhost/bruit:0.9.0-lab
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          command:
            - bruit
            - lab
            - sweep
            - rumor
            - rumor:exchange=pull
            - --vary
            - k=1..3
            - --vary
            - loss=0,10
            - --nodes
            - "1000"
            - --runs
            - "20"
            - --shard
            - $(JOB_COMPLETION_INDEX)/4
            - --to
            - /sweep/$(JOB_COMPLETION_INDEX).csv
          resources:
            requests:
              cpu: "1"
              memory: 256Mi
          volumeMounts:
            - name: sweep
              mountPath: /sweep
      volumes:
        - name: sweep
          persistentVolumeClaim:
            claimName: bruit-sweep
---
apiVersion: batch/v1
kind: Job
metadata:
  name: bruit-sweep-report
spec:
  suspend: true
  template:
    spec:
      restartPolicy: Never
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
        - name: report
          image: localhost/bruit:0.9.0-lab
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          command:
            - bruit
            - lab
            - report
            - /sweep/0.csv
            - /sweep/1.csv
            - /sweep/2.csv
            - /sweep/3.csv
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          volumeMounts:
            - name: sweep
              mountPath: /sweep
      volumes:
        - name: sweep
          persistentVolumeClaim:
            claimName: bruit-sweep
