# Create the Secret first, then run "kubectl apply -k ." in this directory. See doc/reference/helm.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: signpost
labels:
  - pairs: {app.kubernetes.io/part-of: signpost}
images:
  - name: signpost
    newName: registry.example.com/signpost # where you pushed the image to
    newTag: latest
resources:
  - namespace.yaml
  - pool.yaml
  - indexer.yaml
  - assigner.yaml
  - frontend.yaml
  - network.yaml
