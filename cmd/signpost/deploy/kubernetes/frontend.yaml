# Written by make golden from ../helm/signpost/templates/frontend.yaml: change it there.
# The frontends keep only caches, so you can run any number of them. Clients send lookups
# to the Service signpost-frontend.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: signpost-frontend
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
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
      terminationGracePeriodSeconds: 45 # --drain-for, plus time for in-flight requests
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      # The scheduler ignores all spread constraints for a node that lacks the label of one of them.
      # Anti-affinity works with and without zone labels.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *labels
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: *labels
      containers:
        - name: signpost
          image: signpost
          args:
            - frontend
            - --listen=:3000
            - --pool=/etc/signpost/pool/pool.txt
            - --assigner=http://signpost-assigner-0.signpost-assigners:3001,http://signpost-assigner-1.signpost-assigners:3001
            - --admin-token-file=/etc/signpost/secret/admin-token
            - --index-secret=/etc/signpost/secret/index-secret
            - --filter-memory=1GiB
            - --filter-dir=/var/cache/signpost
            - --drain-for=15s
            - --listen-metrics=:9090
          ports:
            - {name: http, containerPort: 3000}
            - {name: metrics, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # Do not use /health: it reflects the indexers, whose failure must not restart the frontend.
          livenessProbe:
            tcpSocket: {port: http}
            periodSeconds: 20
            failureThreshold: 6
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: pool, mountPath: /etc/signpost/pool, readOnly: true}
            - {name: secret, mountPath: /etc/signpost/secret, readOnly: true}
            - {name: cache, mountPath: /var/cache/signpost}
      volumes:
        # The filters, at about 2 bytes per multihash. They can be reloaded from the indexers.
        - name: cache
          emptyDir: {}
        - name: pool
          configMap:
            name: signpost-pool
        - name: secret
          secret:
            secretName: signpost
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  name: signpost-frontend
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
spec:
  type: ClusterIP
  selector: *labels
  ports:
    - {name: http, port: 80, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: signpost-frontend
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
