# Written by make golden from ../helm/signpost/templates/pool.yaml: change it there.
# The pool's members are the pods of the StatefulSet signpost-indexer, found through the DNS
# name of their headless Service. Assigners and frontends resolve it every ten seconds.
apiVersion: v1
kind: ConfigMap
metadata:
  name: signpost-pool
data:
  pool.txt: |
    dns=signpost-indexers find-port=3000 ingest-port=3001 admin-port=3002 token-file=/etc/signpost/secret/admin-token
  # The settings of each assigner, by pod name.
  signpost-assigner-0.yaml: |
    assigner: {}
  signpost-assigner-1.yaml: |
    assigner:
      standby-for: http://signpost-assigner-0.signpost-assigners:3001
