package main

import (
	"context"
	"encoding/json"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// resizer is the CSI controller service, as far as csi-resizer needs it. All
// nodes share the files, so each of them can serve it.
type resizer struct {
	csi.UnimplementedControllerServer

	files store
}

func (resizer) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	has := func(call csi.ControllerServiceCapability_RPC_Type) *csi.ControllerServiceCapability {
		return &csi.ControllerServiceCapability{Type: &csi.ControllerServiceCapability_Rpc{
			Rpc: &csi.ControllerServiceCapability_RPC{Type: call},
		}}
	}
	return &csi.ControllerGetCapabilitiesResponse{Capabilities: []*csi.ControllerServiceCapability{
		has(csi.ControllerServiceCapability_RPC_EXPAND_VOLUME),
		has(csi.ControllerServiceCapability_RPC_MODIFY_VOLUME),
	}}, nil
}

// ControllerExpandVolume makes the file longer, and never shorter.
func (c resizer) ControllerExpandVolume(_ context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	file, err := c.files.file(r.GetVolumeId())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	size := max(info.Size(), r.GetCapacityRange().GetRequiredBytes())
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: size, NodeExpansionRequired: true}, os.Truncate(file, size)
}

// ControllerModifyVolume records the parameters beside the file, where tests
// read them. The speed of the volume does not change.
func (c resizer) ControllerModifyVolume(_ context.Context, r *csi.ControllerModifyVolumeRequest) (*csi.ControllerModifyVolumeResponse, error) {
	file, err := c.files.file(r.GetVolumeId())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	parameters, err := json.Marshal(r.GetMutableParameters())
	if err != nil {
		return nil, err
	}
	return &csi.ControllerModifyVolumeResponse{}, os.WriteFile(file+".parameters", parameters, 0o600)
}

// NodeExpandVolume grows the mounted file system to the length of its file.
func (n *node) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	file, err := n.files.file(r.GetVolumeId())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	device, err := loopDeviceOf(file)
	if err != nil {
		return nil, err
	}
	if err := run(ctx, "losetup", "--set-capacity", device); err != nil {
		return nil, err
	}
	return &csi.NodeExpandVolumeResponse{}, run(ctx, "xfs_growfs", r.GetVolumePath())
}
