//! The driver on one node. It mounts a volume once, and binds it from there into each pod that uses it.
//!
//! All nodes share the files, so each can also serve the calls of csi-resizer.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use prost::Message as _;
use tonic::Status;

use crate::messages::{
    self, Capabilities, Expand, Expanded, Modify, NodeInfo, PluginInfo, Publish, Registration,
    RegistrationStatus, Usage, VolumeAt, VolumeStats,
};
use crate::mounts::{self, is_mounted, run};
use crate::store::Store;
use crate::{DRIVER, grpc};

/// The socket at which the kubelet finds the driver. The kubelet sends its escaped path as the authority of each call.
/// That is a valid authority only with the `@`, which turns the escapes into a user name.
const REGISTRATION: &str = "plugins_registry/volumes@localhost.sock";

pub struct Node {
    name: String,
    kubelet: PathBuf,
    store: Store,
    /// Held while a call reads the mounts and then changes them.
    mounting: Mutex<()>,
}

impl Node {
    pub fn new(name: &str, kubelet: &Path, store: Store) -> Self {
        Self { name: name.to_owned(), kubelet: kubelet.to_owned(), store, mounting: Mutex::default() }
    }

    /// Returns only with an error.
    pub async fn serve(self) -> Result<()> {
        let (csi, registration) = (self.own("csi.sock"), self.kubelet.join(REGISTRATION));
        let answer: grpc::Answer = Arc::new(move |method, request| {
            let status = |error: anyhow::Error| {
                error.downcast().unwrap_or_else(|error| Status::unknown(format!("{error:#}")))
            };
            self.answer(method, request).map_err(status)
        });
        tokio::try_join!(biased; grpc::serve(&csi, answer.clone()), grpc::serve(&registration, answer))
            .map(drop)
    }

    fn answer(&self, method: &str, request: Bytes) -> Result<Vec<u8>> {
        let empty = |(): ()| Vec::new();
        Ok(match method {
            "GetInfo" => Registration {
                kind: "CSIPlugin".to_owned(),
                name: DRIVER.to_owned(),
                endpoint: self.own("csi.sock").display().to_string(),
                supported_versions: vec!["1.0.0".to_owned()],
            }
            .encode_to_vec(),
            "NotifyRegistrationStatus" => {
                let status = RegistrationStatus::decode(request)?;
                if !status.plugin_registered {
                    eprintln!("the kubelet has refused the driver: {}", status.error);
                }
                Vec::new()
            }
            "Probe" => Vec::new(),
            "GetPluginInfo" => {
                PluginInfo { name: DRIVER.to_owned(), vendor_version: "1".to_owned() }.encode_to_vec()
            }
            "GetPluginCapabilities" => Capabilities::of(&[messages::CONTROLLER_SERVICE]).encode_to_vec(),
            "NodeGetInfo" => NodeInfo { node_id: self.name.clone() }.encode_to_vec(),
            "NodeGetCapabilities" => {
                Capabilities::of(&[messages::NODE_VOLUME_STATS, messages::NODE_EXPAND]).encode_to_vec()
            }
            "NodePublishVolume" => self.publish(&Publish::decode(request)?).map(empty)?,
            "NodeUnpublishVolume" => self.unpublish(&VolumeAt::decode(request)?).map(empty)?,
            "NodeGetVolumeStats" => stats(&VolumeAt::decode(request)?.path)?.encode_to_vec(),
            "NodeExpandVolume" => self.expand(&VolumeAt::decode(request)?).map(empty)?,
            "ControllerGetCapabilities" => {
                Capabilities::of(&[messages::CONTROLLER_EXPAND, messages::CONTROLLER_MODIFY]).encode_to_vec()
            }
            "ControllerExpandVolume" => {
                let Expand { volume_id, range } = Expand::decode(request)?;
                let bytes =
                    self.store.grow(&volume_id, range.unwrap_or_default().required_bytes.try_into()?)?;
                Expanded { capacity_bytes: bytes.try_into()?, node_expansion_required: true }.encode_to_vec()
            }
            // Tests read the parameters. The speed of the volume does not change.
            "ControllerModifyVolume" => {
                let Modify { volume_id, parameters } = Modify::decode(request)?;
                let file = self.store.file(&volume_id)?.with_added_extension("parameters");
                fs::write(file, serde_json::to_vec(&parameters)?).map(empty)?
            }
            _ => bail!(Status::unimplemented(method)),
        })
    }

    fn publish(&self, request: &Publish) -> Result<()> {
        // A cloud attaches a volume to a node before the first pod there can mount it.
        if let Some(seconds) = request.volume_context.get("attachSeconds")
            && !is_mounted(&self.own("volumes").join(&request.volume_id))?
        {
            sleep(Duration::from_secs(seconds.parse()?));
        }
        let _mounting = self.mounting.lock();
        let is_file_system = request.capability.as_ref().is_some_and(|capability| capability.mount.is_some());
        ensure!(is_file_system, Status::invalid_argument("the driver offers no block devices"));
        let (mounted, target) = (self.mount(&request.volume_id)?, Path::new(&request.target_path));
        if is_mounted(target)? {
            return Ok(());
        }
        fs::create_dir_all(target)?;
        run(Command::new("mount").arg("--bind").arg(mounted).arg(target))?;
        if request.readonly {
            run(Command::new("mount").args(["-o", "remount,bind,ro"]).arg(target))?;
        }
        Ok(())
    }

    /// Mounts a volume on this node unless that was done, and returns the place.
    fn mount(&self, volume: &str) -> Result<PathBuf> {
        let (file, place) = (self.store.file(volume)?, self.own("volumes").join(volume));
        ensure!(file.exists(), Status::not_found(format!("volume {volume} does not exist")));
        let points = mounts::of_file(&file)?;
        if points.contains(&place) {
            return Ok(place);
        }
        if let Some(other) = points.iter().find(|point| point.ends_with(volume)) {
            bail!(Status::failed_precondition(format!("another node has mounted {}", other.display())));
        }
        fs::create_dir_all(&place)?;
        run(Command::new("mount").args(["-t", "xfs", "-o", "loop,noatime"]).args([&file, &place]))?;
        Ok(place)
    }

    fn unpublish(&self, request: &VolumeAt) -> Result<()> {
        let _mounting = self.mounting.lock();
        let (file, place) =
            (self.store.file(&request.volume_id)?, self.own("volumes").join(&request.volume_id));
        unmount(Path::new(&request.path))?;
        // After the last pod, only the driver's own mount is left. The loop device is detached with it.
        if mounts::of_file(&file)? == [place.as_path()] { unmount(&place) } else { Ok(()) }
    }

    /// Grows the mounted file system to the length of its file.
    fn expand(&self, request: &VolumeAt) -> Result<()> {
        let device = mounts::loop_device(&self.store.file(&request.volume_id)?)?;
        run(Command::new("losetup").arg("--set-capacity").arg(device.context("the volume is not mounted")?))?;
        run(Command::new("xfs_growfs").arg(&request.path))
    }

    /// Returns a path in the driver's folder on this node.
    fn own(&self, name: &str) -> PathBuf {
        self.kubelet.join("plugins").join(DRIVER).join(name)
    }
}

fn unmount(path: &Path) -> Result<()> {
    if is_mounted(path)? {
        run(Command::new("umount").arg(path))?;
    }
    match fs::remove_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => Ok(removed?),
    }
}

fn stats(path: &str) -> Result<VolumeStats> {
    let found = rustix::fs::statvfs(path).map_err(|error| Status::not_found(format!("{path}: {error}")))?;
    let usage = |unit: i64, size: u64, [total, free, available]: [u64; 3]| {
        let [total, used, available] =
            [total, total - free, available].map(|count| (count * size).cast_signed());
        Usage { available, total, used, unit }
    };
    let bytes = usage(messages::BYTES, found.f_frsize, [found.f_blocks, found.f_bfree, found.f_bavail]);
    let inodes = usage(messages::INODES, 1, [found.f_files, found.f_ffree, found.f_ffree]);
    Ok(VolumeStats { usage: vec![bytes, inodes] })
}
