# A volume of the first class follows its pod to any node, as network storage does. A volume of the second stays on
# the node where its first pod was scheduled, as a local disk does. The third is like the first, but a mount takes 20 s
# unless another pod on that node has the volume, as in a cloud.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: volumes.zkensemble.dev
spec:
  attachRequired: false
  fsGroupPolicy: File
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: zke-movable
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: volumes.zkensemble.dev
reclaimPolicy: Delete
volumeBindingMode: Immediate
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: zke-node-bound
provisioner: volumes.zkensemble.dev
parameters:
  reach: node
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: zke-slow-to-attach
provisioner: volumes.zkensemble.dev
parameters:
  attachSeconds: "20"
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
