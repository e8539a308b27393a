# An ensemble with TLS, a super user, one application user and network policies. See docs/tasks/tls.md.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: secure
spec:
  replicas: 3
  storage:
    size: 4Gi
  tls:
    client:
      mode: Required
  auth:
    requireAuthentication: true
    superDigestSecretRef:
      name: secure-admin
  networkPolicy:
    clientFrom:
    - podSelector:
        matchLabels: {zookeeper-client: "true"}
    metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkUser
metadata:
  name: admin
spec:
  ensembleRef: {name: secure}
  authentication: Password
  secretName: secure-admin
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkUser
metadata:
  name: app
spec:
  ensembleRef: {name: secure}
  authentication: Certificate
  secretName: secure-app
