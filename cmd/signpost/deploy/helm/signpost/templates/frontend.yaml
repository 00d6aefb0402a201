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
  {{- if not (.Values.frontend.autoscaling).enabled }}
  replicas: {{ .Values.frontend.replicas }}
  {{- else }}{{ with lookup "apps/v1" "Deployment" .Release.Namespace "signpost-frontend" }}
  replicas: {{ .spec.replicas }} # without it, Kubernetes would scale down to one frontend until the autoscaler acts
  {{- end }}{{ end }}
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
        {{- if ($.Values.zones).enabled }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
        {{- end }}
      {{- if not (and $.Values.frontend.extraPodSpec (index $.Values.frontend.extraPodSpec "affinity")) }}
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
      {{- with $.Values.frontend.extraPodSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: signpost
          image: {{ $.Values.image.repository }}{{ with $.Values.image.tag | default $.Chart.AppVersion }}:{{ . }}{{ end }}
          {{- with $.Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args:
            - frontend
            - --listen=:3000
            - --pool=/etc/signpost/pool/pool.txt
            - --assigner=http://signpost-assigner-0.signpost-assigners:3001,http://signpost-assigner-1.signpost-assigners:3001
            - --admin-token-file=/etc/signpost/secret/admin-token
            - --index-secret=/etc/signpost/secret/index-secret
            {{- /* Only what is certainly a new, small pool starts without filters. Without a cluster, lookup finds nothing. */}}
            {{- $filterMemory := "1GiB" }}
            {{- $running := lookup "apps/v1" "Deployment" .Release.Namespace "signpost-frontend" }}
            {{- $chosen := get .Values.frontend "filterMemory" | toString }}
            {{- /* Helm reads a number in a values file as a float, and prints a large one with an exponent. */}}
            {{- if regexMatch `^[0-9.]+e\+[0-9]+$` $chosen }}
              {{- $chosen = printf "%.0f" (get .Values.frontend "filterMemory") }}
            {{- end }}
            {{- if ne $chosen "" }}
              {{- $filterMemory = $chosen }}
            {{- else if $running }}
              {{- $found := false }}
              {{- range $running.spec.template.spec.containers }}{{ if eq .name "signpost" }}{{ range .args }}
                {{- if and (not $found) (hasPrefix "--filter-memory=" .) }}
                  {{- $filterMemory = trimPrefix "--filter-memory=" . }}
                  {{- $found = true }}
                {{- end }}
              {{- end }}{{ end }}{{ end }}
            {{- else if and .Release.IsInstall (lookup "v1" "Secret" .Release.Namespace .Values.secret) }}
              {{- $settings := toYaml (list .Values.frontend.extraArgs .Values.frontend.extraEnv) }}
              {{- if and (le (int .Values.indexer.replicas) 4) (not (regexMatch "--frontends|SIGNPOST_FRONTENDS" $settings)) }}
                {{- $filterMemory = "0" }}
              {{- end }}
            {{- end }}
            - --filter-memory={{ $filterMemory }}
            - --filter-dir=/var/cache/signpost
            - --drain-for=15s
            - --listen-metrics=:9090
            {{- range $.Values.frontend.extraArgs }}
            - {{ quote . }}
            {{- end }}
          {{- if or ($.Values.zones).enabled $.Values.frontend.extraEnv }}
          env:
            {{- if ($.Values.zones).enabled }}
            - name: SIGNPOST_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['{{ $.Values.zones.label | default "topology.kubernetes.io/zone" }}']"}
            {{- end }}
            {{- with $.Values.frontend.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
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
            {{- toYaml $.Values.frontend.resources | nindent 12 }}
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
            secretName: {{ $.Values.secret }}
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  name: signpost-frontend
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
  {{- with .Values.frontend.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.frontend.service.type }}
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
{{- with .Values.frontend.autoscaling }}{{ if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: signpost-frontend
  labels:
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: signpost-frontend}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .targetCPUUtilizationPercentage }}}
{{- end }}{{ end }}
{{- with .Values.frontend.ingress }}{{ if .host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: signpost-frontend
  labels:
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: frontend
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- if .tlsSecret }}
  tls:
    - hosts: [{{ quote .host }}]
      secretName: {{ .tlsSecret }}
  {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: signpost-frontend, port: {name: http}}
{{- end }}{{ end }}
