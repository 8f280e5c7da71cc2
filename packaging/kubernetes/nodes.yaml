# Three Chronos nodes. They need the Secret chronos-credentials; see docs/operations/kubernetes.md.

# Gives each pod a DNS name. The names must resolve before the pods are ready, because a node is ready only
# after the nodes have elected a leader.
apiVersion: v1
kind: Service
metadata:
  name: chronos-nodes
  labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 7400}
    - {name: peer, port: 7402}
---
# The address for clients, workers and the dashboard.
apiVersion: v1
kind: Service
metadata:
  name: chronos
  labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
spec:
  selector: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
  ports:
    - {name: https, port: 7400}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chronos
  labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chronos
  labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
spec:
  serviceName: chronos-nodes
  replicas: 3
  # The default policy would wait for the first pod to become ready, which needs a second pod.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: chronos, app.kubernetes.io/component: node}
      containers:
        - name: chronos
          image: chronos:0.10.0
          # The pod chronos-N is node N+1, unless the ConfigMap chronos-node-ids gives it another id. Such a
          # pod joins the existing cluster.
          command: [tini, --, sh, -ec]
          args:
            - |
              if [ -f "/etc/chronos/node-ids/$POD" ]; then
                  read -r id <"/etc/chronos/node-ids/$POD" || true
                  exec chronos server --node.id "$id" --join chronos:7400
              fi
              exec chronos server --node.id "$((${POD##*-} + 1))" --bootstrap
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: chronos-nodes.$(NAMESPACE).svc
            - name: CHRONOS_SERVER_MEMBER
              value: >-
                1=chronos-0.$(DOMAIN):7402,chronos-0.$(DOMAIN):7400
                2=chronos-1.$(DOMAIN):7402,chronos-1.$(DOMAIN):7400
                3=chronos-2.$(DOMAIN):7402,chronos-2.$(DOMAIN):7400
            - {name: CHRONOS_SERVER_NODE_LISTEN, value: "0.0.0.0:7400"}
            - {name: CHRONOS_SERVER_NODE_PEER_LISTEN, value: "0.0.0.0:7402"}
            - {name: CHRONOS_SERVER_NODE_ADVERTISE, value: "$(POD).$(DOMAIN):7400"}
            - {name: CHRONOS_SERVER_NODE_ADVERTISE_PEER, value: "$(POD).$(DOMAIN):7402"}
            - {name: CHRONOS_SERVER_TLS_CA_DIR, value: /etc/chronos/credentials}
            - name: CHRONOS_SERVER_TLS_HOSTS
              value: chronos,chronos.$(NAMESPACE).svc,chronos.$(NAMESPACE).svc.cluster.local
            - {name: CHRONOS_SERVER_SECURITY_ADMIN_TOKEN_FILE, value: /etc/chronos/credentials/admin-token}
            - {name: CHRONOS_SERVER_SECURITY_WORKER_TOKEN_FILE, value: /etc/chronos/credentials/worker-token}
            # A job in this pod could read the CA key.
            - {name: CHRONOS_SERVER_WORKER_ENABLED, value: "false"}
          ports:
            - {name: https, containerPort: 7400}
            - {name: peer, containerPort: 7402}
          startupProbe:
            httpGet: {scheme: HTTPS, port: https, path: /healthz}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /readyz}
            periodSeconds: 2
            timeoutSeconds: 2
          # There is no CPU limit, because a throttled leader misses its heartbeats.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: credentials, mountPath: /etc/chronos/credentials, readOnly: true}
            - {name: node-ids, mountPath: /etc/chronos/node-ids, readOnly: true}
      volumes:
        - name: credentials
          secret:
            secretName: chronos-credentials
            defaultMode: 0440
        - name: node-ids
          configMap: {name: chronos-node-ids, optional: true}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
