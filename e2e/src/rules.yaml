# Requires a label on every new object in the namespace of a test. See rules.rs.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: requires-cost-center
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {zkensemble.dev/requires-label: "true"}
    resourceRules:
    - {apiGroups: ["*"], apiVersions: ["*"], resources: ["*"], operations: [CREATE], scope: Namespaced}
    excludeResourceRules:
    - {apiGroups: ["*"], apiVersions: ["*"], resources: [events, certificaterequests], operations: [CREATE]}
  matchConditions:
  # The commands of the manual run as they are written.
  - name: not-typed-by-the-test
    expression: "!request.?options.?fieldManager.orValue('').startsWith('kubectl')"
  # Pods and claims are made from templates of the product.
  - name: not-of-kubernetes
    expression: >-
      request.kind.kind in ['Pod', 'PersistentVolumeClaim']
      || !request.userInfo.username.startsWith('system:serviceaccount:kube-system:')
  - name: not-a-secret-of-helm-or-cert-manager
    expression: >-
      request.kind.kind != 'Secret' || !(object.type == 'helm.sh/release.v1'
      || object.metadata.?labels.orValue({}).exists(key, key.contains('cert-manager.io/')))
  validations:
  - expression: "'costCenter' in object.metadata.?labels.orValue({})"
    message: the label costCenter is required
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: requires-cost-center
spec:
  policyName: requires-cost-center
  validationActions: [Deny]
