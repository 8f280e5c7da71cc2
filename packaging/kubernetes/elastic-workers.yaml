# Starts workers for the queue "elastic" on demand. This file needs KEDA, so kustomization.yaml does not list it.
# See docs/operations/kubernetes.md.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: chronos-demand
spec:
  secretTargetRef:
    - {parameter: token, name: chronos-demand, key: token}
    # KEDA 2.18 and later ignore this parameter. Mount ca.crt in the directory /custom/ca of their operator.
    - {parameter: ca, name: chronos-credentials, key: ca.crt}
---
# KEDA never stops the pods of a ScaledJob. Each worker exits when it is idle, so scaling down interrupts no job.
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata:
  name: chronos-elastic
spec:
  pollingInterval: 10
  maxReplicaCount: 5
  successfulJobsHistoryLimit: 5
  failedJobsHistoryLimit: 5
  # The default strategy deletes the running pods when this object changes.
  rollout: {strategy: gradual}
  # This strategy subtracts the running pods, which is correct because the demand includes the running jobs.
  scalingStrategy: {strategy: default}
  triggers:
    - type: metrics-api
      authenticationRef: {name: chronos-demand}
      metadata:
        # KEDA runs in its own namespace. Replace "default" with that of the nodes.
        url: https://chronos.default.svc:7400/v1/queues/elastic
        valueLocation: queue.demand
        # This must equal CHRONOS_WORKER_SLOTS.
        targetValue: "4"
        authMode: bearer
  jobTargetRef:
    # If a pod fails and there is still demand, KEDA starts another one.
    backoffLimit: 0
    template:
      metadata:
        labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: elastic-worker}
      spec:
        restartPolicy: Never
        automountServiceAccountToken: false
        enableServiceLinks: false
        # This must be longer than CHRONOS_WORKER_DRAIN plus CHRONOS_WORKER_GRACE.
        terminationGracePeriodSeconds: 100
        securityContext:
          runAsNonRoot: true
          runAsUser: 7400
          runAsGroup: 7400
          fsGroup: 7400
          seccompProfile: {type: RuntimeDefault}
        containers:
          - name: worker
            image: chronos:0.10.0
            args: [worker]
            env:
              - name: CHRONOS_WORKER_ID
                valueFrom: {fieldRef: {fieldPath: metadata.name}}
              - {name: CHRONOS_WORKER_NODE, value: "chronos:7400"}
              - {name: CHRONOS_WORKER_QUEUES, value: elastic}
              - {name: CHRONOS_WORKER_SLOTS, value: "4"}
              - {name: CHRONOS_WORKER_EXIT_WHEN_IDLE, value: 30s}
              - {name: CHRONOS_WORKER_DRAIN, value: 60s}
              - {name: CHRONOS_WORKER_GRACE, value: 30s}
              - {name: CHRONOS_WORKER_FORWARD_OUTPUT, value: stdout}
              - {name: CHRONOS_WORKER_TOKEN_FILE, value: /etc/chronos/credentials/worker-token}
              - {name: CHRONOS_TLS_CA, value: /etc/chronos/credentials/ca.crt}
            resources:
              requests: {cpu: 100m, memory: 128Mi}
            securityContext:
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: {drop: [ALL]}
            volumeMounts:
              - {name: data, mountPath: /data}
              - {name: tmp, mountPath: /tmp}
              - {name: credentials, mountPath: /etc/chronos/credentials, readOnly: true}
        volumes:
          - {name: data, emptyDir: {}}
          - {name: tmp, emptyDir: {}}
          # Jobs can read these files, so the CA key and the admin token are left out.
          - name: credentials
            secret:
              secretName: chronos-credentials
              defaultMode: 0440
              items:
                - {key: ca.crt, path: ca.crt}
                - {key: worker-token, path: worker-token}
