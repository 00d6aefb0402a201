# Written by make golden from ../helm/signpost/templates/assigner.yaml: change it there.
# Two assigners: signpost-assigner-0 is the primary, and signpost-assigner-1 takes over while the
# primary is unresponsive. Both accept announces. A third is not supported: do not raise the replicas.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: signpost-assigner
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
    signpost/turn: first # Kubernetes does not allow changing this label
spec:
  serviceName: signpost-assigners
  replicas: 2
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9090"
        prometheus.io/path: /metrics
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # its SIGNPOST_* variables would be mistaken for settings
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # The policy Always would make the identity key readable by its group at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: signpost
                    app.kubernetes.io/component: assigner
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: signpost
                    app.kubernetes.io/component: assigner
      containers:
        - name: signpost
          image: signpost
          args:
            - assigner
            - --config=/etc/signpost/assigner.yaml
            - --listen=:3001
            - --pool=/etc/signpost/pool/pool.txt
            - --identity=/var/lib/signpost/assigner/identity.key
            - --intents=/var/lib/signpost/assigner/intents.txt
            - --journal=/var/lib/signpost/assigner/journal
            - --listen-admin=:3004
            - --admin-token-file=/etc/signpost/secret/admin-token
            - --listen-p2p=:3003
            - --drain-for=15s
            - --listen-metrics=:9090
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: announce, containerPort: 3001}
            - {name: p2p, containerPort: 3003}
            - {name: admin, containerPort: 3004}
            - {name: metrics, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /health, port: announce}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /health, port: announce}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/signpost}
            - {name: pool, mountPath: /etc/signpost/pool, readOnly: true}
            - {name: pool, mountPath: /etc/signpost/assigner.yaml, subPathExpr: $(POD).yaml, readOnly: true}
            - {name: secret, mountPath: /etc/signpost/secret, readOnly: true}
      volumes:
        - name: pool
          configMap:
            name: signpost-pool
        - name: secret
          secret:
            secretName: signpost
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
# The Service for announces. signpost-assigner-standby is an alias for the same pods,
# for publishers that are still configured with that name.
apiVersion: v1
kind: Service
metadata:
  name: signpost-assigner
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
spec:
  type: ClusterIP
  selector: *labels
  ports:
    - {name: announce, port: 3001, targetPort: announce}
    - {name: p2p, port: 3003, targetPort: p2p}
---
apiVersion: v1
kind: Service
metadata:
  name: signpost-assigner-standby
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
spec:
  type: ClusterIP
  selector: *labels
  ports:
    - {name: announce, port: 3001, targetPort: announce}
    - {name: p2p, port: 3003, targetPort: p2p}
---
# A headless Service that gives each assigner its own name, for frontends and the standby.
apiVersion: v1
kind: Service
metadata:
  name: signpost-assigners
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
spec:
  clusterIP: None
  selector: *labels
  ports:
    - {name: announce, port: 3001, targetPort: announce}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: signpost-assigner
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
