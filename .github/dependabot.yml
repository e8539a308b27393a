version: 2
updates:
- package-ecosystem: cargo
  directories: [/, /fuzz, /testing/browser]
  schedule: {interval: monthly}
  groups:
    # These crates share types, so they compile only in matching versions.
    kubernetes:
      patterns: ["kube", "kube-*", "k8s-openapi"]
    grpc:
      patterns: ["tonic*", "prost*", "protox"]
    other-crates:
      update-types: [minor, patch]
  ignore:
  # See "The version of openraft" in docs/internals/architecture.md.
  - dependency-name: "openraft*"
- package-ecosystem: github-actions
  directory: /
  schedule: {interval: monthly}
  groups:
    actions:
      patterns: ["*"]
