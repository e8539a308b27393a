apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata:
  name: zke-operator
  namespace: flux-system
spec:
  url: oci://registry.example.com/zkensemble/charts/zke-operator
  insecure: false
  ref: {tag: 0.7.0}
  layerSelector: {mediaType: application/vnd.cncf.helm.chart.content.v1.tar+gzip, operation: copy}
  interval: 10m
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: zke-operator
  namespace: flux-system
spec:
  chartRef: {kind: OCIRepository, name: zke-operator}
  releaseName: zke-operator
  targetNamespace: zke-system
  install: {createNamespace: true}
  driftDetection: {mode: enabled}
  interval: 10m
  values:
    global:
      imageRegistry: registry.example.com
