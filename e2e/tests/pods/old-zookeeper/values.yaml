# The test sets these two.
java: {image: "", classPath: ""}
replicaCount: 1
dataLogDir: ""
commonLabels: {}
resources: {}
persistence: {labels: {}}
# The only user is app, with the password secret.
auth: {client: {enabled: false}}
