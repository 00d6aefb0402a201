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
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.assigner.extraPodSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: signpost
          image: {{ .Values.image.repository }}{{ with .Values.image.tag | default .Chart.AppVersion }}:{{ . }}{{ end }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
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
            {{- range .Values.assigner.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- with .Values.assigner.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            {{- toYaml .Values.assigner.resources | nindent 12 }}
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
            secretName: {{ .Values.secret }}
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.assigner.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.assigner.storage.size }}
---
# The Service for announces. signpost-assigner-standby is an alias for the same pods,
# for publishers that are still configured with that name.
{{- range $i, $name := list "signpost-assigner" "signpost-assigner-standby" }}
{{- if $i }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: assigner
  {{- with $.Values.assigner.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.assigner.service.type }}
  selector: *labels
  ports:
    - {name: announce, port: 3001, targetPort: announce}
    - {name: p2p, port: 3003, targetPort: p2p}
{{- end }}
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
