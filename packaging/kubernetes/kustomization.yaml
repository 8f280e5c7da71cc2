# `kubectl apply -k` applies both files with the image that is named here. See docs/operations/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - nodes.yaml
  - workers.yaml
images:
  - name: chronos
    newName: chronos  # For example, registry.example.com/chronos
