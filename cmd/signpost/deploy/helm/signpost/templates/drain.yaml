{{- $replicas := int .Values.indexer.replicas }}
{{- $old := lookup "apps/v1" "StatefulSet" .Release.Namespace "signpost-indexer" }}
{{- if $old }}{{ if lt $replicas (int $old.spec.replicas) }}
{{- if lt $replicas 1 }}
{{- fail "indexer.replicas: at least one indexer must remain to take over the others' content. To delete the pool, run helm uninstall" }}
{{- end }}
{{- $leaving := list }}
{{- range untilStep $replicas (int $old.spec.replicas) 1 }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "signpost-indexer-%d" .) }}
{{- if not ($pod.status).podIP }}
{{- fail (printf "signpost-indexer-%d is not running, so the others cannot take over its content. Start it, or accept losing the content that only it has: kubectl -n %s scale statefulset signpost-indexer --replicas=%d" . $.Release.Namespace $replicas) }}
{{- end }}
{{- $leaving = append $leaving $pod }}
{{- end }}
{{- $running := index $old.spec.template.spec.containers 0 -}}
# This Job drains indexers before they are removed, and Helm waits for it. If Helm
# times out, the drain continues, and the next helm upgrade waits again.
apiVersion: batch/v1
kind: Job
metadata:
  name: signpost-drain
  labels: &labels
    app.kubernetes.io/name: signpost
    app.kubernetes.io/component: drain
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  backoffLimit: 1000000 # the waiting command fails until the indexers can be removed
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # its SIGNPOST_* variables would be mistaken for settings
      restartPolicy: OnFailure
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.assigner.extraPodSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      initContainers:
        {{- range $leaving }}
        - name: drain-{{ .metadata.name }}
          image: &image {{ $running.image }} # the running release's image, to match its assigner
          imagePullPolicy: &pull {{ $running.imagePullPolicy }}
          args: [pool, drain, "http://{{ .status.podIP }}:3002"]
          env: &env
            - {name: SIGNPOST_ADMIN, value: "http://signpost-assigner-0.signpost-assigners:3004"}
            - {name: SIGNPOST_ADMIN_TOKEN_FILE, value: /etc/signpost/secret/admin-token}
            - {name: SIGNPOST_REASON, value: helm upgrade to {{ $replicas }} indexers}
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts: &mounts
            - {name: secret, mountPath: /etc/signpost/secret, readOnly: true}
        {{- end }}
      containers:
        {{- range $leaving }}
        - name: wait-{{ .metadata.name }}
          image: *image
          imagePullPolicy: *pull
          args: [pool, remove, --dry-run, "http://{{ .status.podIP }}:3002"]
          env: *env
          securityContext: *security
          volumeMounts: *mounts
        {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ .Values.secret }}
            defaultMode: 0440
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: signpost-drain
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1" # before the Job
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: signpost
      app.kubernetes.io/component: assigner
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: signpost
              app.kubernetes.io/component: drain
      ports:
        - {port: admin}
{{- end }}{{ end }}
