package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// The annotations through which Kubernetes works with an external provisioner.
const (
	wantedProvisioner = "volume.kubernetes.io/storage-provisioner"
	selectedNode      = "volume.kubernetes.io/selected-node"
	provisionedBy     = "pv.kubernetes.io/provisioned-by"
)

const volumesPath = "/api/v1/persistentvolumes"

// pollInterval is shorter than the second that the scheduler waits before it tries a pod again.
const pollInterval = 500 * time.Millisecond

type metadata struct {
	Name, Namespace, UID, DeletionTimestamp string
	Annotations                             map[string]string
}

type claim struct {
	Metadata metadata
	Spec     struct {
		VolumeName, StorageClassName, VolumeMode string
		AccessModes                              []string
		Resources                                struct{ Requests map[string]resource.Quantity }
	}
}

type persistentVolume struct {
	Metadata metadata
	Spec     struct {
		PersistentVolumeReclaimPolicy string
		CSI                           struct{ VolumeHandle string }
	}
	Status struct{ Phase string }
}

type storageClass struct {
	ReclaimPolicy, VolumeBindingMode string
	Parameters                       map[string]string
}

type object = map[string]any

type provisioner struct {
	api   api
	files store
}

// run makes and deletes volumes for claims until ctx ends.
func (p provisioner) run(ctx context.Context) error {
	if err := os.MkdirAll(p.files.dir, 0o700); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if err := p.reconcile(ctx); err != nil {
			log.Print(err)
		}
		time.Sleep(pollInterval)
	}
	return nil
}

// reconcile does all work that is due. One failure does not stop the rest.
func (p provisioner) reconcile(ctx context.Context) error {
	var claims struct{ Items []claim }
	var volumes struct{ Items []persistentVolume }
	// The API server's cache is enough, because each step can be repeated.
	err := errors.Join(
		p.api.call(ctx, http.MethodGet, "/api/v1/persistentvolumeclaims?resourceVersion=0", nil, &claims),
		p.api.call(ctx, http.MethodGet, volumesPath+"?resourceVersion=0", nil, &volumes),
	)
	if err != nil {
		return err
	}
	for _, c := range claims.Items {
		name := "pvc-" + c.Metadata.UID
		exists := slices.ContainsFunc(volumes.Items, func(v persistentVolume) bool { return v.Metadata.Name == name })
		if c.Metadata.Annotations[wantedProvisioner] == driverName && c.Spec.VolumeName == "" && !exists {
			err = errors.Join(err, p.create(ctx, name, c))
		}
	}
	for _, v := range volumes.Items {
		isOurs := v.Metadata.Annotations[provisionedBy] == driverName && v.Metadata.DeletionTimestamp == ""
		if isOurs && v.Status.Phase == "Released" && v.Spec.PersistentVolumeReclaimPolicy == "Delete" {
			err = errors.Join(err, p.delete(ctx, v))
		}
	}
	return err
}

func (p provisioner) create(ctx context.Context, name string, c claim) error {
	if c.Spec.VolumeMode == "Block" {
		return fmt.Errorf("claim %s needs a block volume, but the driver makes only file systems", c.Metadata.Name)
	}
	var class storageClass
	classPath := "/apis/storage.k8s.io/v1/storageclasses/" + c.Spec.StorageClassName
	if err := p.api.call(ctx, http.MethodGet, classPath, nil, &class); err != nil {
		return err
	}
	node := c.Metadata.Annotations[selectedNode]
	if class.VolumeBindingMode == "WaitForFirstConsumer" && node == "" {
		return nil
	}
	asked := c.Spec.Resources.Requests["storage"]
	size := max(asked.Value(), minimumBytes)
	if err := p.files.create(ctx, name, size); err != nil {
		return err
	}
	return p.api.call(ctx, http.MethodPost, volumesPath, object{
		"metadata": object{"name": name, "annotations": object{provisionedBy: driverName}},
		"spec": object{
			"claimRef": object{
				"apiVersion": "v1", "kind": "PersistentVolumeClaim",
				"namespace": c.Metadata.Namespace, "name": c.Metadata.Name, "uid": c.Metadata.UID,
			},
			"storageClassName":              c.Spec.StorageClassName,
			"persistentVolumeReclaimPolicy": class.ReclaimPolicy,
			"accessModes":                   c.Spec.AccessModes,
			"capacity":                      object{"storage": resource.NewQuantity(size, resource.BinarySI)},
			"csi":                           object{"driver": driverName, "volumeHandle": name, "fsType": "xfs"},
			"nodeAffinity":                  affinity(class, node),
		},
	}, nil)
}

// affinity ties a volume to the node that its first pod was scheduled to, if
// its class says so.
func affinity(class storageClass, node string) object {
	if class.Parameters["reach"] != "node" {
		return nil
	}
	onNode := object{"key": "kubernetes.io/hostname", "operator": "In", "values": []string{node}}
	return object{"required": object{"nodeSelectorTerms": []object{{"matchExpressions": []object{onNode}}}}}
}

func (p provisioner) delete(ctx context.Context, v persistentVolume) error {
	if err := p.files.remove(v.Spec.CSI.VolumeHandle); err != nil {
		return err
	}
	return p.api.call(ctx, http.MethodDelete, volumesPath+"/"+v.Metadata.Name, nil, nil)
}
