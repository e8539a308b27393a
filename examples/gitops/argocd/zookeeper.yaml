apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: zookeeper
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform.git
    targetRevision: main
    path: zookeeper
  destination: {server: "https://kubernetes.default.svc", namespace: zookeeper}
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    # The first sync is repeated until the operator's CRDs exist. A new commit replaces a failing one.
    retry:
      limit: 30
      refresh: true
      backoff: {duration: 5s, maxDuration: 30s}
