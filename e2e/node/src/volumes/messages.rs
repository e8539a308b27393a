//! The messages of CSI 1.11 and of the kubelet's plugin registration, with only the fields that the driver uses.

use std::collections::BTreeMap;

use prost::Message;

/// The values of `PluginCapability.Service.Type`.
pub const CONTROLLER_SERVICE: i64 = 1;
/// The values of `NodeServiceCapability.RPC.Type`.
pub const NODE_VOLUME_STATS: i64 = 2;
pub const NODE_EXPAND: i64 = 3;
/// The values of `ControllerServiceCapability.RPC.Type`.
pub const CONTROLLER_EXPAND: i64 = 9;
pub const CONTROLLER_MODIFY: i64 = 14;
/// The values of `VolumeUsage.Unit`.
pub const BYTES: i64 = 1;
pub const INODES: i64 = 2;

/// The kubelet's `PluginInfo`.
#[derive(Message)]
pub struct Registration {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub endpoint: String,
    #[prost(string, repeated, tag = "4")]
    pub supported_versions: Vec<String>,
}

#[derive(Message)]
pub struct RegistrationStatus {
    #[prost(bool, tag = "1")]
    pub plugin_registered: bool,
    #[prost(string, tag = "2")]
    pub error: String,
}

#[derive(Message)]
pub struct PluginInfo {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub vendor_version: String,
}

#[derive(Message)]
pub struct NodeInfo {
    #[prost(string, tag = "1")]
    pub node_id: String,
}

/// The capabilities of the plugin, of a node or of the controller. All three have this form.
#[derive(Message)]
pub struct Capabilities {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<Capability>,
}

#[derive(Message)]
pub struct Capability {
    #[prost(message, optional, tag = "1")]
    pub service: Option<CapabilityType>,
}

#[derive(Message)]
pub struct CapabilityType {
    #[prost(int64, tag = "1")]
    pub value: i64,
}

#[derive(Message)]
pub struct Publish {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "4")]
    pub target_path: String,
    #[prost(message, optional, tag = "5")]
    pub capability: Option<VolumeCapability>,
    #[prost(bool, tag = "6")]
    pub readonly: bool,
    /// The parameters of the StorageClass.
    #[prost(btree_map = "string, string", tag = "8")]
    pub volume_context: BTreeMap<String, String>,
}

#[derive(Message)]
pub struct VolumeCapability {
    #[prost(message, optional, tag = "2")]
    pub mount: Option<()>,
}

/// The request to unpublish a volume, to read its usage, or to expand its file system.
#[derive(Message)]
pub struct VolumeAt {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "2")]
    pub path: String,
}

#[derive(Message)]
pub struct VolumeStats {
    #[prost(message, repeated, tag = "1")]
    pub usage: Vec<Usage>,
}

#[derive(Message)]
pub struct Usage {
    #[prost(int64, tag = "1")]
    pub available: i64,
    #[prost(int64, tag = "2")]
    pub total: i64,
    #[prost(int64, tag = "3")]
    pub used: i64,
    #[prost(int64, tag = "4")]
    pub unit: i64,
}

#[derive(Message)]
pub struct Expand {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(message, optional, tag = "2")]
    pub range: Option<CapacityRange>,
}

#[derive(Message)]
pub struct CapacityRange {
    #[prost(int64, tag = "1")]
    pub required_bytes: i64,
}

#[derive(Message)]
pub struct Expanded {
    #[prost(int64, tag = "1")]
    pub capacity_bytes: i64,
    #[prost(bool, tag = "2")]
    pub node_expansion_required: bool,
}

#[derive(Message)]
pub struct Modify {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub parameters: BTreeMap<String, String>,
}

impl Capabilities {
    pub fn of(values: &[i64]) -> Self {
        let capability = |value: &i64| Capability { service: Some(CapabilityType { value: *value }) };
        Self { capabilities: values.iter().map(capability).collect() }
    }
}
