# Shows the members from which an ensemble without a majority could be recovered. It changes nothing until you add your
# consent: see docs/tasks/recover.md.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkRecovery
metadata:
  name: quickstart
spec:
  ensembleRef: {name: quickstart}
