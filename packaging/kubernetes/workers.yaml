# Workers for the nodes of nodes.yaml. Jobs run inside these pods, so use an image that contains their programs.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: chronos-worker
  labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: worker}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: worker}
    spec:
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
            - {name: CHRONOS_WORKER_SLOTS, value: "8"}
            - {name: CHRONOS_WORKER_DRAIN, value: 60s}
            - {name: CHRONOS_WORKER_GRACE, value: 30s}
            - {name: CHRONOS_WORKER_FORWARD_OUTPUT, value: stdout}
            - {name: CHRONOS_WORKER_TOKEN_FILE, value: /etc/chronos/credentials/worker-token}
            - {name: CHRONOS_TLS_CA, value: /etc/chronos/credentials/ca.crt}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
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
