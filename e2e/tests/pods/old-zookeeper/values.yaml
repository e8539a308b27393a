# The test sets these two.
java: {image: "", classPath: ""}
replicaCount: 1
dataLogDir: ""
commonLabels: {}
logLevel: ERROR
# As in chart 13, these limits apply unless resources is set. `helm get values` does not show them.
resourcesPreset: micro
resources: {}
metrics: {enabled: false}
# Chart 13 has this policy by default.
networkPolicy: {enabled: false}
persistence: {labels: {}}
# The only user is app, with the password secret.
auth: {client: {enabled: false}}
# The Secret has tls.crt and tls.key in PEM.
tls: {client: {enabled: false, existingSecret: ""}}
