# Three nodes, for Kubernetes 1.28 or later. They wait for `aspen-node init`; see
# docs/installation.md.

# Gets the key `cookie`.
apiVersion: v1
kind: Secret
metadata:
  name: aspen
type: Opaque
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: aspen
spec:
  serviceName: aspen
  replicas: 3
  # The ordinal of a pod is the id of its first node.
  ordinals:
    start: 1
  # After a restart of all, none is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app: aspen}
  template:
    metadata:
      labels: {app: aspen}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: aspen}
      containers:
        - name: node
          image: aspen
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -ec
            - |
              exec aspen-node --id "${POD##*-}" --advertise "$POD.aspen.$NAMESPACE.svc:7400" \
                --seeds "aspen.$NAMESPACE.svc:9800"
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: ASPEN_COOKIE_FILE, value: /secrets/cookie}
            - {name: ASPEN_REPLACE_LOST, value: "true"}
            # Half of the request below. Without it or a memory limit, the default follows the whole host.
            - {name: ASPEN_MEMORY_BYTES_MAX, value: "268435456"}
            # As long as the startup probe allows.
            - {name: ASPEN_JOIN_TIMEOUT_MS, value: "3600000"}
            - {name: ASPEN_OPS_LISTEN, value: "[::]:9800"}
            - {name: ASPEN_OPS_PUBLIC, value: "true"}
            # Automatic backups; see docs/backups.md. The secret holds the AWS_ variables.
            # - {name: ASPEN_BACKUP_TO, value: "s3://bucket/aspen"}
            # - {name: ASPEN_BACKUP_CONTINUOUS, value: "true"}
          # envFrom:
          #   - secretRef: {name: aspen-s3}
          ports:
            - {name: quic, containerPort: 7400, protocol: UDP}
            - {name: ops, containerPort: 9800}
          startupProbe:
            tcpSocket: {port: ops}
            periodSeconds: 5
            failureThreshold: 720
          # Not /health: a restart does not help a stalled disk or a group without a majority.
          livenessProbe:
            httpGet: {path: /livez, port: ops}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: ops}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: aspen, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: aspen
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: aspen}
---
# Gives each pod a DNS name that outlives its IP address. Its own name resolves to all pods.
apiVersion: v1
kind: Service
metadata:
  name: aspen
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: aspen}
  ports:
    - {name: quic, port: 7400, protocol: UDP}
    - {name: ops, port: 9800}
