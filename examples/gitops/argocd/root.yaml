# Apply this file once. It syncs this folder.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: zke-root
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform.git
    targetRevision: main
    path: argocd
  destination: {server: "https://kubernetes.default.svc", namespace: argocd}
  syncPolicy:
    automated: {prune: true, selfHeal: true}
