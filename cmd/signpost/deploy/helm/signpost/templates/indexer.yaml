# The indexers. A terminating pod notifies the pool, and becomes ready again only when it
# is back in service for lookups, so the indexers restart one at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: signpost-indexer
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: indexer
spec:
  serviceName: signpost-indexers
  replicas: {{ .Values.indexer.replicas }}
  podManagementPolicy: Parallel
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
        {{- if ($.Values.zones).enabled }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
        {{- end }}
      {{- if not (and $.Values.indexer.extraPodSpec (index $.Values.indexer.extraPodSpec "affinity")) }}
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
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.indexer.extraPodSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: signpost
          image: {{ $.Values.image.repository }}{{ with $.Values.image.tag | default $.Chart.AppVersion }}:{{ . }}{{ end }}
          {{- with $.Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args:
            - indexer
            - --data=/var/lib/signpost/indexer
            - --assigned-only
            - --index-secret=/etc/signpost/secret/index-secret
            - --listen-admin=:3002
            - --admin-token-file=/etc/signpost/secret/admin-token
            - --listen-p2p=none
            - --listen-metrics=:9090
            - --store-memory=1GiB
            - --ingest-memory=512MiB
            {{- range $.Values.indexer.extraArgs }}
            - {{ quote . }}
            {{- end }}
          {{- if or ($.Values.zones).enabled $.Values.indexer.extraEnv }}
          env:
            {{- if ($.Values.zones).enabled }}
            - name: SIGNPOST_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['{{ $.Values.zones.label | default "topology.kubernetes.io/zone" }}']"}
            {{- end }}
            {{- with $.Values.indexer.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          ports:
            - {name: find, containerPort: 3000}
            - {name: ingest, containerPort: 3001}
            - {name: admin, containerPort: 3002}
            - {name: metrics, containerPort: 9090}
          # After an unclean shutdown, the store first replays its log.
          startupProbe:
            httpGet: {path: /health, port: ingest}
            periodSeconds: 5
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /health, port: find}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /health, port: ingest}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            {{- toYaml $.Values.indexer.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/signpost}
            - {name: secret, mountPath: /etc/signpost/secret, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: {{ $.Values.secret }}
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.indexer.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.indexer.storage.size }}
---
# This Service lists every pod for its entire lifetime, ready or not. Assigners and
# frontends check an indexer's health themselves.
apiVersion: v1
kind: Service
metadata:
  name: signpost-indexers
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: indexer
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - {name: find, port: 3000, targetPort: find}
    - {name: ingest, port: 3001, targetPort: ingest}
    - {name: admin, port: 3002, targetPort: admin}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: signpost-indexer
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: indexer
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
