# The operator writes the password, the hosts and the CA to the Secret app.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkUser
metadata:
  name: app
spec:
  ensembleRef: {name: main}
  authentication: Password
  secretName: app
