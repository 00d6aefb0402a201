# Written by make golden from ../helm/signpost/templates/network.yaml: change it there.
# These policies restrict access to each port. The admin ports also require a token. No pod
# can reach the assigners' admin port: use kubectl exec or port-forward.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: signpost-indexer
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: signpost
      app.kubernetes.io/component: indexer
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: signpost
              app.kubernetes.io/component: assigner
      ports:
        - {port: find}
        - {port: ingest}
        - {port: admin}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: signpost
              app.kubernetes.io/component: frontend
        - podSelector: # an indexer that takes over from another may query it
            matchLabels:
              app.kubernetes.io/name: signpost
              app.kubernetes.io/component: indexer
      ports:
        - {port: find}
    - ports:
        - {port: metrics}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: signpost-assigner
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: signpost
      app.kubernetes.io/component: assigner
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: announce}
        - {port: p2p}
        - {port: metrics}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: signpost-frontend
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: signpost
      app.kubernetes.io/component: frontend
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http}
        - {port: metrics}
