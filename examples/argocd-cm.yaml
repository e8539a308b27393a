# Shows Argo CD how to read the health of ZkEnsembles and the operator's other kinds. Without it, Argo CD reports each
# of them as healthy as soon as it exists. If your argocd-cm already has resource.customizations, add the entry
# zkensemble.dev/* to it.
#
#   kubectl --namespace argocd patch configmap argocd-cm --patch-file examples/argocd-cm.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
  labels:
    app.kubernetes.io/name: argocd-cm
    app.kubernetes.io/part-of: argocd
data:
  resource.customizations: |
    zkensemble.dev/*:
      health.lua: |
        local status = obj.status or {}
        local conditions = {}
        for _, condition in ipairs(status.conditions or {}) do
          conditions[condition.type] = condition
        end
        local function is(type, value)
          return conditions[type] ~= nil and conditions[type].status == value
        end
        local function because(health, type)
          return {status = health, message = conditions[type].reason .. ": " .. conditions[type].message}
        end

        -- No quorum serves, and no operation is under way that would explain it.
        if is("Initialized", "True") and is("Available", "False") and status.operation == nil then
          return because("Degraded", "Available")
        end
        if conditions.Ready == nil or (status.observedGeneration or 0) < (obj.metadata.generation or 0) then
          return {status = "Progressing", message = "the operator has not looked at this generation yet"}
        end
        if is("Stalled", "True") then
          return because("Degraded", "Stalled")
        end
        if is("Failing", "True") then
          return because("Degraded", "Failing")
        end
        if is("Degraded", "True") and status.operation == nil then
          return because("Degraded", "Degraded")
        end
        -- An update may wait days for its window. The health Suspended would block later waves for that time.
        if is("Ready", "True") or conditions.Ready.reason == "UpdatePending" then
          return because("Healthy", "Ready")
        end
        return because("Progressing", "Ready")
