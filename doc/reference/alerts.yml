# Prometheus alert rules for Signpost. Add this file to rule_files in prometheus.yml.
# Each machine of signpost serve, and each separate daemon, is one target.
# The job name must begin with signpost:
#
#   scrape_configs:
#     - job_name: signpost
#       metrics_path: /metrics/
#       static_configs:
#         - targets: ["10.0.0.1:9090", "10.0.0.2:9090", "10.0.0.9:9090"]   # --listen-metrics
#
# Each alert fires within five minutes of its fault. Tests inject the faults into real
# daemons, and evaluate this file with promtool against the resulting metrics.
# An alert has the severity of its health code: a warning needs attention within a day,
# and a critical alert needs it immediately. The annotation "code" is the health code,
# and "doc" links to its documentation.
groups:
  - name: signpost
    interval: 30s
    rules:
      # Conditions that the daemons report. signpost health URL shows the details.
      # The first two stay silent while other indexers have room, or a fallback has the rest.
      # If this Prometheus also scrapes other pools or standalone indexers, add a label that
      # identifies the pool to "on (code)".
      - alert: SignpostDiskFilling
        expr: signpost_health_condition{code="disk-filling"} == 1 unless (signpost_health_condition{severity="info"} unless on (code) signpost_assigner_room_elsewhere) unless on (code) signpost_assigner_room_elsewhere == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: disk-filling
          doc: doc/reference/health.md#disk-filling
          summary: "the indexer is close to freezing: less than a day, or less than 10 % of its disk, is left"
          remedy: "free disk space, raise the limit, or add an indexer; for the exact command, run signpost health"
      - alert: SignpostFrozen
        expr: signpost_health_condition{code="frozen"} == 1 unless (signpost_health_condition{severity="info"} unless on (code) signpost_assigner_room_elsewhere) unless on (code) signpost_assigner_room_elsewhere == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: frozen
          doc: doc/reference/health.md#frozen
          summary: "the indexer is frozen and ingests no new content"
          remedy: "add an indexer, or make room and unfreeze this one; for the exact command, run signpost health"
      - alert: SignpostDiskUnmeasured
        expr: signpost_health_condition{code="disk-unmeasured"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: disk-unmeasured
          doc: doc/reference/health.md#disk-unmeasured
          summary: "disk usage cannot be measured, or the frozen state cannot be saved"
          remedy: "check the file system of the directory that the detail names"
      - alert: SignpostNoSpace
        expr: signpost_health_condition{code="no-space"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: no-space
          doc: doc/reference/health.md#no-space
          summary: "free disk space is below --disk-reserve, so ingestion has stopped"
          remedy: "free space on the store's file system, or restart the indexer with a smaller --disk-reserve; ingestion then resumes"
      - alert: SignpostStoreFailed
        expr: signpost_health_condition{code="store-failed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: store-failed
          doc: doc/reference/health.md#store-failed
          summary: "a write failed; lookups continue, but nothing is stored"
          remedy: "check the disk; the indexer retries automatically, with a backoff of 1 to 30 seconds"
      - alert: SignpostStoreDamaged
        expr: signpost_health_condition{code="store-damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: store-damaged
          doc: doc/reference/health.md#store-damaged
          summary: "index entries may be missing, so lookups that find nothing fail"
          remedy: "do what the condition's detail says, or replace the failing disk and re-index the store; for the exact command, run signpost health"
      - alert: SignpostStoreUnreadable
        expr: signpost_health_condition{code="store-unreadable"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          code: store-unreadable
          doc: doc/reference/health.md#store-unreadable
          summary: "reads of the store fail for a reason other than damage"
          remedy: "fix the cause in the detail, such as file permissions or the limit on open files; nothing is lost"
      - alert: SignpostStoreRestored
        expr: signpost_health_condition{code="store-restored"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: store-restored
          doc: doc/reference/health.md#store-restored
          summary: "the indexer is catching up after a restore, so lookups that find nothing return 503"
          remedy: "wait; if a publisher that the detail names is permanently gone, mark the store as complete; for the exact command, run signpost health"
      - alert: SignpostStoreSlow
        expr: signpost_health_condition{code="store-slow"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: store-slow
          doc: doc/reference/health.md#store-slow
          summary: "commits take more than 5 seconds to reach the disk"
          remedy: "find out what else is using the disk, or move the store to a faster one"
      # An indexer also reports the next three conditions for dead and broken publishers, which
      # are normal. The alerts stay silent while an assigner says that those are the only cause.
      # If this Prometheus also scrapes other pools or standalone indexers, add a label that
      # identifies the pool to "on (code)".
      - alert: SignpostPublisherGap
        expr: signpost_health_condition{code="publisher-gap"} == 1 unless on (code) signpost_assigner_publisher_fault == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: publisher-gap
          doc: doc/reference/health.md#publisher-gap
          summary: "a publisher's chain has a gap: an advertisement cannot be fetched"
          remedy: "ask the publisher to serve the advertisement, or skip it; for the exact command, run signpost health"
      - alert: SignpostPublisherLagging
        expr: signpost_health_condition{code="publisher-lagging"} == 1 unless on (code) signpost_assigner_publisher_fault == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: publisher-lagging
          doc: doc/reference/health.md#publisher-lagging
          summary: "a publisher's advertisements have been pending for half an hour"
          remedy: "check the response of the publisher's server in the publisher's status; for the exact command, run signpost health"
      - alert: SignpostPublishersUnreachable
        expr: signpost_health_condition{code="publishers-unreachable"} == 1 unless on (code) signpost_assigner_publisher_fault == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: publishers-unreachable
          doc: doc/reference/health.md#publishers-unreachable
          summary: "more than half of the recently contacted publishers are unreachable"
          remedy: "check the indexer's network and DNS first"
      - alert: SignpostMirrorFailing
        expr: signpost_health_condition{code="mirror-failing"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: mirror-failing
          doc: doc/reference/health.md#mirror-failing
          summary: "a mirror could not be written or read in the last ten minutes"
          remedy: "check the location of the mirror that the detail names"
      - alert: SignpostAnnouncesDropped
        expr: signpost_health_condition{code="announces-dropped"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: announces-dropped
          doc: doc/reference/health.md#announces-dropped
          summary: "announces were dropped or refused in the last ten minutes"
          remedy: "check for slow, frozen or unresponsive indexers, or many publishers that were never fetched; also check this daemon's disk"
      - alert: SignpostFallbackFailing
        expr: signpost_health_condition{code="fallback-failing"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: fallback-failing
          doc: doc/reference/health.md#fallback-failing
          summary: "the fallback index fails or is slow, so lookups without a local result get 503"
          remedy: "check that index, the URL in --fallback and the limit in --fallback-rate"
      - alert: SignpostDenylistStale
        expr: signpost_health_condition{code="denylist-stale"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: denylist-stale
          doc: doc/reference/health.md#denylist-stale
          summary: "the denylist file cannot be loaded, so the previous list is still in effect"
          remedy: "correct the line that the log names"
      - alert: SignpostDenylistShrunk
        expr: signpost_health_condition{code="denylist-shrunk"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: denylist-shrunk
          doc: doc/reference/health.md#denylist-shrunk
          summary: "the denylist file has lost most of its entries, so the previous list is still in effect"
          remedy: "restore the file, or confirm the shorter list by adding the line that the condition's detail shows"
      - alert: SignpostCertificateExpiring
        expr: signpost_health_condition{code="certificate-expiring"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: certificate-expiring
          doc: doc/reference/health.md#certificate-expiring
          summary: "a TLS certificate expires within two weeks"
          remedy: "renew the file that the detail names; the daemon reloads it automatically"
      - alert: SignpostCertificateInvalid
        expr: signpost_health_condition{code="certificate-invalid"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          code: certificate-invalid
          doc: doc/reference/health.md#certificate-invalid
          summary: "a TLS certificate has expired or is not valid yet, so new connections fail"
          remedy: "renew the file that the detail names; the daemon reloads it automatically"
      - alert: SignpostFollowFailing
        expr: signpost_health_condition{code="follow-failing"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: follow-failing
          doc: doc/reference/health.md#follow-failing
          summary: "an index given in --follow is down, empty or invalid, or lacks an ID in --follow-only"
          remedy: "check --follow, --follow-only and the network; indexed content is kept, and the daemon retries automatically"
      - alert: SignpostFollowBehind
        expr: signpost_health_condition{code="follow-behind"} == 1 unless signpost_health_condition{severity="info"}
        for: 2m
        labels: {severity: warning}
        annotations:
          code: follow-behind
          doc: doc/reference/health.md#follow-behind
          summary: "this pool or indexer is more than ten minutes behind an index given in --follow, or cannot reach any of that index's publishers"
          remedy: "check for frozen or overloaded indexers, and check the network"
      - alert: SignpostFollowIncomplete
        expr: signpost_health_condition{code="follow-incomplete"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: follow-incomplete
          doc: doc/reference/health.md#follow-incomplete
          summary: "an index given in --follow has providers whose advertisements the default policy rejects, so their content is not found"
          remedy: "allow the signer and the publisher for the provider in the detail, or block that provider"
      - alert: SignpostComponentFailed
        expr: signpost_health_condition{code="component-failed"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: component-failed
          doc: doc/reference/health.md#component-failed
          summary: "a machine's assigner cannot run, or runs without gossip or its intents file"
          remedy: "fix the cause in the detail, such as a full disk or a busy port; the machine retries automatically"
      - alert: SignpostLookupsFailing
        expr: signpost_health_condition{code="lookups-failing"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          code: lookups-failing
          doc: doc/reference/health.md#lookups-failing
          summary: "clients get errors or partial results for at least 1 % of their lookups"
          remedy: "restart or reconnect the indexers that the detail names"
      - alert: SignpostOverloaded
        expr: signpost_health_condition{code="overloaded"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: overloaded
          doc: doc/reference/health.md#overloaded
          summary: "lookups arrive faster than the pool can answer them, so they wait or get 503"
          remedy: "give the machines more CPUs, or add machines and raise --replication with them; --client-rate limits single clients"
      - alert: SignpostBackendFailing
        expr: signpost_health_condition{code="backend-failing"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: backend-failing
          doc: doc/reference/health.md#backend-failing
          summary: "lookups at an indexer are slow or fail"
          remedy: "check the indexer's load and disk, and the network between it and the frontend"
      - alert: SignpostBackendDown
        expr: signpost_health_condition{code="backend-down"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: backend-down
          doc: doc/reference/health.md#backend-down
          summary: "an indexer is not responding, so lookups may be incomplete"
          remedy: "restart the indexer; if it is permanently gone, remove it from the pool"
      - alert: SignpostNoQuorum
        expr: signpost_health_condition{code="no-quorum"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: no-quorum
          doc: doc/reference/health.md#no-quorum
          summary: "at least half of the indexers are not responding, so lookups may be incomplete"
          remedy: "check the network between the frontend and the indexers, then the indexers"
      - alert: SignpostFilterWrong
        expr: signpost_health_condition{code="filter-wrong"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: filter-wrong
          doc: doc/reference/health.md#filter-wrong
          summary: "the frontend's filter of an indexer's multihashes was incomplete, so lookups may have wrongly returned \"not found\""
          remedy: "report the bug with the frontend's log; the frontend reloads the filter automatically"
      - alert: SignpostFilterFailed
        expr: signpost_health_condition{code="filter-failed"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: filter-failed
          doc: doc/reference/health.md#filter-failed
          summary: "the filter of an indexer's multihashes cannot be loaded, so every lookup queries that indexer"
          remedy: "see the condition's detail; the usual causes are a wrong --index-secret or --tls-ca, or too little --filter-memory without --filter-dir"
      - alert: SignpostAssignerSilent
        expr: signpost_health_condition{code="assigner-silent"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: assigner-silent
          doc: doc/reference/health.md#assigner-silent
          summary: "an assigner is not responding, so the frontend uses the other one or the last known member list"
          remedy: "check that assigner, and that this machine can reach the address in the detail"
      - alert: SignpostClockSkew
        expr: signpost_health_condition{code="clock-skew"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: clock-skew
          doc: doc/reference/health.md#clock-skew
          summary: "the clocks of this machine and the assigner differ by more than 30 seconds"
          remedy: "synchronize both clocks with NTP"
      - alert: SignpostPoolNodeSilent
        expr: signpost_health_condition{code="pool-node-silent"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: pool-node-silent
          doc: doc/reference/health.md#pool-node-silent
          summary: "the assigner cannot use some indexers"
          remedy: "do what the condition's detail says for each indexer, or restart it; if it is permanently gone, remove it; for the exact command, run signpost health"
      - alert: SignpostAssignerDown
        expr: signpost_health_condition{code="assigner-down"} == 1 unless signpost_health_condition{severity="info"}
        for: 2m
        labels: {severity: warning}
        annotations:
          code: assigner-down
          doc: doc/reference/health.md#assigner-down
          summary: "the pool's other assigner is down, so there is no standby"
          remedy: "restart the other assigner, or check its network; if this assigner fails too, announces and repairs stop"
      - alert: SignpostFrontendDown
        expr: signpost_health_condition{code="frontend-down"} == 1 unless signpost_health_condition{severity="info"}
        for: 2m
        labels: {severity: warning}
        annotations:
          code: frontend-down
          doc: doc/reference/health.md#frontend-down
          summary: "a frontend has stopped reporting, so it is dead, hung or cut off from this assigner"
          remedy: "restart the frontend, or check its network; the warning ends when that frontend or a new one reports, or after an hour"
      - alert: SignpostPoolFileStale
        expr: signpost_health_condition{code="pool-file-stale"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: pool-file-stale
          doc: doc/reference/health.md#pool-file-stale
          summary: "the pool file has an error, so the previous member list is still in effect"
          remedy: "correct the line that the detail names; the file is reloaded automatically"
      - alert: SignpostAssignerNoRoom
        expr: signpost_health_condition{code="assigner-no-room"} == 1 unless signpost_health_condition{severity="info"}
        for: 1m
        labels: {severity: critical}
        annotations:
          code: assigner-no-room
          doc: doc/reference/health.md#assigner-no-room
          summary: "no indexer can ingest the new content of some publishers"
          remedy: "add an indexer, or unpin publishers that are pinned to an unavailable one; for the exact command, run signpost health"
      - alert: SignpostUnderReplicated
        expr: signpost_health_condition{code="under-replicated"} == 1 unless signpost_health_condition{severity="info"}
        for: 2m
        labels: {severity: warning}
        annotations:
          code: under-replicated
          doc: doc/reference/health.md#under-replicated
          summary: "some publishers have fewer replicas than configured"
          remedy: "restart, unfreeze or add indexers; the assigner then restores the replicas automatically"
      - alert: SignpostReplicaBehind
        expr: signpost_health_condition{code="replica-behind"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: replica-behind
          doc: doc/reference/health.md#replica-behind
          summary: "some replicas have not applied a publisher's newest changes, and are not catching up"
          remedy: "check that the indexer reaches the other indexers, and check its disk; until it catches up, it may return removed content"
      - alert: SignpostZoneAtRisk
        expr: signpost_health_condition{code="zone-at-risk"} == 1 unless signpost_health_condition{severity="info"}
        for: 2m
        labels: {severity: warning}
        annotations:
          code: zone-at-risk
          doc: doc/reference/health.md#zone-at-risk
          summary: "the pool would not survive the loss of one zone"
          remedy: "give every indexer a --zone, keep room in at least two zones, and leave rebalancing on"
      - alert: SignpostPolicyDiffers
        expr: signpost_health_condition{code="policy-differs"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: policy-differs
          doc: doc/reference/health.md#policy-differs
          summary: "the members of the pool have different policies, denylists, quotas or mirrors"
          remedy: "repeat the rules of single indexers for the whole pool, and give all members the same denylist, quotas and --mirror"
      - alert: SignpostJournalFailed
        expr: signpost_health_condition{code="journal-failed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: journal-failed
          doc: doc/reference/health.md#journal-failed
          summary: "the announce journal cannot be written"
          remedy: "check the disk of the file that the detail names"
      - alert: SignpostDrainStuck
        expr: signpost_health_condition{code="drain-stuck"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: drain-stuck
          doc: doc/reference/health.md#drain-stuck
          summary: "a drain cannot finish, or has made no progress for a minute"
          remedy: "fix the cause in the detail, or cancel the drain; for the exact command, run signpost health"
      - alert: SignpostPoolMapFailed
        expr: signpost_health_condition{code="pool-map-failed"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: pool-map-failed
          doc: doc/reference/health.md#pool-map-failed
          summary: "the assigner cannot save its publisher assignments (pool map) or the operators' requests (intents) on some indexers"
          remedy: "check the disk and the log of the indexers that the detail names"
      - alert: SignpostAssignersBothActive
        expr: signpost_health_condition{code="assigners-both-active"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: assigners-both-active
          doc: doc/reference/health.md#assigners-both-active
          summary: "two assigners are active at the same time"
          remedy: "restore the connection from the standby to the primary"
      # A healthy pool can have single replicas: by configuration, or if it is full as planned.
      - alert: SignpostWouldNotSurvive
        expr: signpost_assigner_survives_indexer_loss == 0 and ignoring (severity) signpost_assigner_problems > 0
        for: 4m
        labels: {severity: warning}
        annotations:
          code: under-replicated
          doc: doc/reference/health.md#under-replicated
          summary: "the pool would not survive the loss of one indexer"
          remedy: "run signpost health, whose first line gives the cause and the progress of the repair"
      # Failures that a daemon cannot report itself.
      - alert: SignpostDown
        expr: up{job=~"signpost.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          doc: doc/manual/troubleshooting.md#a-daemon-does-not-start
          summary: "Prometheus cannot scrape a daemon"
          remedy: "restart it; its log says why it stopped"
      # Failures that clients see, in the find API or in Delegated Routing. The first two need an
      # unresponsive indexer, because an overload or a size limit increases the same counters.
      - alert: SignpostLookupsUndecided
        expr: >-
          (increase(signpost_find_undecided_total[5m]) > 0
          or sum without (outcome) (increase(signpost_routing_answers_total{outcome="undecided"}[5m])) > 0)
          and ignoring (code, severity) signpost_health_condition{code="backend-down"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          code: backend-down
          doc: doc/reference/health.md#backend-down
          summary: "lookups return 503, because indexers that may have the content did not respond"
          remedy: "restart the indexers that are down; remove one only if it is permanently gone; for their names, run signpost health"
      - alert: SignpostLookupsPartial
        expr: >-
          (increase(signpost_find_partial_total[5m]) > 0
          or sum without (outcome) (increase(signpost_routing_answers_total{outcome="partial"}[5m])) > 0)
          and ignoring (code, severity) signpost_health_condition{code="backend-down"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          code: backend-down
          doc: doc/reference/health.md#backend-down
          summary: "lookups return partial results, because some indexers did not respond"
          remedy: "restart the indexers that are down; remove one only if it is permanently gone; for their names, run signpost health"
      - alert: SignpostLookupsFail
        expr: >-
          increase(signpost_find_failed_total[5m]) > 0
          or sum without (outcome) (increase(signpost_routing_answers_total{outcome="failed"}[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          code: store-damaged
          doc: doc/reference/health.md#store-damaged
          summary: "lookups return 500 or are truncated, because this daemon is failing"
          remedy: "read its log, and check for damage with signpost health"
