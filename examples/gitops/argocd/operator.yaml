apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: zke-operator
  namespace: argocd
spec:
  project: default
  source:
    repoURL: oci://registry.example.com/zkensemble/charts/zke-operator
    targetRevision: 0.7.0
    path: .
    helm:
      valuesObject:
        global:
          imageRegistry: registry.example.com
  destination: {server: "https://kubernetes.default.svc", namespace: zke-system}
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
