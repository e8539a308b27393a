# Never pruned, because that would delete the volumes.
apiVersion: v1
kind: Namespace
metadata:
  name: zookeeper
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
