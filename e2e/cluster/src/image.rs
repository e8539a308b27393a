//! Builds container images without Docker. Each image has one reproducible layer. The layer is not compressed, because
//! it is read only once here, and tools compress it when they push it to a registry.
//!
//! The archive is both an OCI image layout and a `docker save` archive. `ctr images import`,
//! `docker load`, `podman load`, `skopeo copy oci-archive:` and `crane push` accept it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};
use zke_kit::checkout::hex;
use zke_kit::program::Program;

use crate::node::PAUSE_IMAGE;

/// The user of our images. It is not root, and above the range that distributions use for their
/// services.
pub const USER_ID: u32 = 10001;

const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";

/// The content of an image.
#[derive(Debug)]
pub struct Image {
    name: String,
    /// The architecture of the programs. `None` means that of this machine.
    architecture: Option<&'static str>,
    labels: BTreeMap<String, String>,
    entrypoint: Vec<String>,
    env: Vec<String>,
    volumes: Vec<String>,
    ports: Vec<u16>,
    files: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    path: String,
    mode: u32,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Folder,
    Text(String),
    File(PathBuf),
    Link(PathBuf),
}

/// A complete image.
#[derive(Debug)]
pub struct Archive {
    pub bytes: Vec<u8>,
    /// The digest of the manifest, which identifies the image in container runtimes.
    pub digest: String,
    blobs: Vec<Blob>,
    index: Value,
}

#[derive(Debug)]
struct Blob {
    kind: &'static str,
    bytes: Vec<u8>,
    sha256: String,
}

impl Image {
    /// An image that runs `entrypoint` as a user other than root, with the few files that programs
    /// expect.
    pub fn new(name: &str, entrypoint: &str) -> Self {
        let image = Self {
            name: name.to_owned(),
            architecture: None,
            labels: BTreeMap::new(),
            entrypoint: vec![entrypoint.to_owned()],
            env: vec!["PATH=/usr/local/bin:/usr/bin:/bin".to_owned()],
            volumes: Vec::new(),
            ports: Vec::new(),
            files: Vec::new(),
        };
        let user = format!("zkensemble:x:{USER_ID}:{USER_ID}::/:/sbin/nologin");
        image
            .text("etc/passwd", &format!("root:x:0:0:root:/root:/sbin/nologin\n{user}\n"))
            .text("etc/group", &format!("root:x:0:\nzkensemble:x:{USER_ID}:\n"))
            .text("etc/nsswitch.conf", "hosts: files dns\n")
            .entry("tmp", 0o1777, Content::Folder)
    }

    /// An image with a single static program.
    pub fn of_program(name: &str, program: &Path) -> Result<Self> {
        let file = program.file_name().and_then(|file| file.to_str());
        let Some(file) = file else { bail!("{} is not a program", program.display()) };
        let inside = format!("usr/local/bin/{file}");
        Ok(Self::new(name, &format!("/{inside}")).file(&inside, program))
    }

    /// Adds the shared libraries of `program`. An image has no `ld.so.cache`, so the loader is told their folders.
    pub fn libraries_of(self, program: &Path) -> Result<Self> {
        let libraries = shared_libraries([program.to_owned()].iter())?;
        let folders: BTreeSet<&Path> = libraries.iter().filter_map(|library| library.parent()).collect();
        let image = self.env(&format!("LD_LIBRARY_PATH={}", std::env::join_paths(folders)?.display()));
        Ok(libraries.iter().fold(image, |image, library| image.file(&library.to_string_lossy(), library)))
    }

    pub(crate) fn pause(program: &Path) -> Result<Self> {
        Self::of_program(PAUSE_IMAGE, program)
    }

    /// Sets the architecture of the programs, as OCI names it.
    pub fn architecture(self, architecture: &'static str) -> Self {
        Self { architecture: Some(architecture), ..self }
    }

    /// Sets one of OCI's standard labels, such as `version`.
    pub fn label(mut self, name: &str, value: &str) -> Self {
        self.labels.insert(format!("org.opencontainers.image.{name}"), value.to_owned());
        self
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn env(mut self, variable: &str) -> Self {
        self.env.push(variable.to_owned());
        self
    }

    /// Adds a folder that Docker keeps when it replaces the container. Every user may write to it.
    pub fn volume(mut self, path: &str) -> Self {
        self.volumes.push(path.to_owned());
        self.open_folder(path)
    }

    /// Adds a folder to which every user may write. A new volume that Docker mounts there gets the same mode.
    pub fn open_folder(self, path: &str) -> Self {
        self.entry(path, 0o777, Content::Folder)
    }

    /// Declares a TCP port.
    pub fn port(mut self, port: u16) -> Self {
        self.ports.push(port);
        self
    }

    pub fn text(self, path: &str, text: &str) -> Self {
        self.entry(path, 0o644, Content::Text(text.to_owned()))
    }

    /// Adds a file of this machine. It is executable in the image.
    pub fn file(self, path: &str, source: &Path) -> Self {
        self.entry(path, 0o755, Content::File(source.to_owned()))
    }

    /// Adds a symbolic link.
    pub fn link(self, path: &str, target: &Path) -> Self {
        self.entry(path, 0o777, Content::Link(target.to_owned()))
    }

    fn entry(mut self, path: &str, mode: u32, content: Content) -> Self {
        self.files.push(Entry { path: path.trim_start_matches('/').to_owned(), mode, content });
        self
    }

    /// Reads the files and writes the image.
    pub fn archive(&self) -> Result<Archive> {
        let (entry, blobs) = self.blobs()?;
        let [layer, config, _] = &blobs;
        let docker = json!([{"Config": config.path(), "RepoTags": [self.name], "Layers": [layer.path()]}]);
        Archive::pack(&self.name, entry, blobs.into(), Some(docker))
    }

    /// Returns the image's entry for an index, and its layer, configuration and manifest.
    fn blobs(&self) -> Result<(Value, [Blob; 3])> {
        let plain = self.layer().with_context(|| format!("write the layer of {}", self.name))?;
        let layer = Blob::new(LAYER_TYPE, plain);
        let config = Blob::json(CONFIG_TYPE, &self.config(&layer.sha256)?)?;
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": config.descriptor(),
            "layers": [layer.descriptor()],
        });
        let manifest = Blob::json(MANIFEST_TYPE, &manifest)?;
        let mut entry = manifest.descriptor();
        entry["platform"] = self.platform()?;
        Ok((entry, [layer, config, manifest]))
    }

    fn platform(&self) -> Result<Value> {
        Ok(json!({"os": "linux", "architecture": self.architecture.map_or_else(architecture, Ok)?}))
    }

    fn config(&self, layer: &str) -> Result<Value> {
        Ok(json!({
            "architecture": self.platform()?["architecture"],
            "os": "linux",
            "created": "1970-01-01T00:00:00Z",
            "config": {
                "Labels": self.labels,
                "User": format!("{USER_ID}:{USER_ID}"),
                "Entrypoint": self.entrypoint,
                "Env": self.env,
                "Volumes": self.volumes.iter().map(|path| (path, json!({}))).collect::<Value>(),
                "ExposedPorts": self.ports.iter().map(|port| (format!("{port}/tcp"), json!({}))).collect::<Value>(),
                "WorkingDir": "/",
            },
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer}")]},
        }))
    }

    fn layer(&self) -> Result<Vec<u8>> {
        let mut tar = tar::Builder::new(Vec::new());
        let mut folders = BTreeSet::new();
        for entry in &self.files {
            let parents: Vec<_> = Path::new(&entry.path).ancestors().skip(1).collect();
            for parent in parents.into_iter().rev().filter(|parent| *parent != Path::new("")) {
                if folders.insert(parent.to_owned()) {
                    append_path(&mut tar, parent, 0o755, EntryType::Directory, &[])?;
                }
            }
            match &entry.content {
                Content::Folder => {
                    folders.insert(PathBuf::from(&entry.path));
                    append(&mut tar, &entry.path, entry.mode, EntryType::Directory, &[])?;
                }
                Content::Text(text) => {
                    append(&mut tar, &entry.path, entry.mode, EntryType::Regular, text.as_bytes())?
                }
                Content::File(source) => {
                    let bytes = fs::read(source).with_context(|| format!("read {}", source.display()))?;
                    append(&mut tar, &entry.path, entry.mode, EntryType::Regular, &bytes)?;
                }
                Content::Link(target) => {
                    let mut header = header(entry.mode, EntryType::Symlink, 0);
                    tar.append_link(&mut header, &entry.path, target).context("write a link")?;
                }
            }
        }
        tar.into_inner().context("finish the layer")
    }
}

const LAYOUT: &str = r#"{"imageLayoutVersion":"1.0.0"}"#;

impl Archive {
    /// Writes one index with the images of several architectures, under the name of the first image. The result is not
    /// a `docker save` archive, because that format holds only one architecture.
    pub fn of_platforms(images: &[Image]) -> Result<Self> {
        let first = images.first().context("an index needs an image")?;
        let (mut blobs, mut manifests) = (Vec::new(), Vec::new());
        for image in images {
            let (entry, parts) = image.blobs()?;
            manifests.push(entry);
            blobs.extend(parts);
        }
        let index = json!({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests, "annotations": first.labels});
        let index = Blob::json(INDEX_TYPE, &index)?;
        let entry = index.descriptor();
        blobs.push(index);
        Self::pack(&first.name, entry, blobs, None)
    }

    /// Writes the archive. `entry` describes the blob that `name` refers to.
    fn pack(name: &str, mut entry: Value, blobs: Vec<Blob>, docker: Option<Value>) -> Result<Self> {
        let digest = entry["digest"].as_str().unwrap_or_default().to_owned();
        let tag = name.rsplit_once(':').map_or("latest", |(_, tag)| tag);
        entry["annotations"] =
            json!({"io.containerd.image.name": name, "org.opencontainers.image.ref.name": tag});
        let index = json!({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [entry]});
        let mut tar = tar::Builder::new(Vec::new());
        let mut add = |path: &str, bytes: &[u8]| append(&mut tar, path, 0o644, EntryType::Regular, bytes);
        blobs.iter().try_for_each(|blob| add(&blob.path(), &blob.bytes))?;
        add("oci-layout", LAYOUT.as_bytes())?;
        add("index.json", &encode(&index)?)?;
        if let Some(docker) = docker {
            add("manifest.json", &encode(&docker)?)?;
        }
        Ok(Self { bytes: tar.into_inner().context("finish the archive")?, digest, blobs, index })
    }

    /// Writes the image to a folder in the OCI layout, for `crane push` and `skopeo copy oci:`.
    pub fn write_layout(&self, folder: &Path) -> Result<()> {
        let blobs = folder.join("blobs/sha256");
        fs::create_dir_all(&blobs).with_context(|| format!("create {}", blobs.display()))?;
        for blob in &self.blobs {
            fs::write(blobs.join(&blob.sha256), &blob.bytes).context("write a blob")?;
        }
        fs::write(folder.join("oci-layout"), LAYOUT).context("write oci-layout")?;
        fs::write(folder.join("index.json"), encode(&self.index)?).context("write index.json")
    }
}

impl Blob {
    fn new(kind: &'static str, bytes: Vec<u8>) -> Self {
        let sha256 = digest(&bytes);
        Self { kind, bytes, sha256 }
    }

    fn json(kind: &'static str, value: &Value) -> Result<Self> {
        Ok(Self::new(kind, encode(value)?))
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.sha256)
    }

    fn descriptor(&self) -> Value {
        json!({"mediaType": self.kind, "digest": format!("sha256:{}", self.sha256), "size": self.bytes.len()})
    }
}

fn append(
    tar: &mut tar::Builder<Vec<u8>>,
    path: &str,
    mode: u32,
    kind: EntryType,
    bytes: &[u8],
) -> Result<()> {
    append_path(tar, Path::new(path), mode, kind, bytes)
}

fn append_path(
    tar: &mut tar::Builder<Vec<u8>>,
    path: &Path,
    mode: u32,
    kind: EntryType,
    bytes: &[u8],
) -> Result<()> {
    let mut header = header(mode, kind, bytes.len() as u64);
    tar.append_data(&mut header, path, bytes).with_context(|| format!("append {}", path.display()))
}

fn header(mode: u32, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}

fn encode(value: &Value) -> Result<Vec<u8>> {
    serde_json::to_vec(value).context("encode a part of the image")
}

fn digest(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

/// The shared libraries that the dynamic loader would load for `binaries`, including the loader
/// itself.
pub fn shared_libraries<'a>(binaries: impl Iterator<Item = &'a PathBuf>) -> Result<Vec<PathBuf>> {
    let text =
        Program::new("ldd").args(binaries).output().context("find the libraries that a program loads")?;
    // Lines look like `libm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x…)`. The loader's line has
    // no arrow.
    let library = |line: &str| {
        let line = line.trim();
        let path = line.split_once(" => ").map_or(line, |(_, path)| path).split(" (0x").next()?;
        path.starts_with('/').then(|| without_parents(Path::new(path)))
    };
    let mut libraries: Vec<_> =
        text.lines().filter(|line| line.contains(" (0x")).filter_map(library).collect();
    libraries.sort();
    libraries.dedup();
    Ok(libraries)
}

/// Resolves each `..`, which a search path relative to a program leaves, and which a layer must not have. Links stay,
/// because the loader looks for their names.
fn without_parents(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path {
        if part == ".." {
            plain.pop();
        } else {
            plain.push(part);
        }
    }
    plain
}

/// The architecture of this machine, as OCI and Go name it.
pub fn architecture() -> Result<&'static str> {
    match std::env::consts::ARCH {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => bail!("images are not built for {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn unpack(bytes: &[u8]) -> BTreeMap<String, Vec<u8>> {
        let mut archive = tar::Archive::new(bytes);
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            (path, content)
        });
        entries.collect()
    }

    #[test]
    fn the_same_content_is_the_same_image() {
        let image = || Image::new("example.org/a:1", "/a").text("a", "hello").archive().unwrap();
        assert_eq!(image().bytes, image().bytes);
        let other = Image::new("example.org/a:1", "/a").text("a", "hullo").archive().unwrap();
        assert_ne!(image().digest, other.digest);
    }

    #[test]
    fn every_digest_names_its_blob() {
        let archive = Image::new("example.org/a:1", "/a").text("opt/deep/file", "hello").archive().unwrap();
        let files = unpack(&archive.bytes);
        for (path, content) in &files {
            if let Some(sha256) = path.strip_prefix("blobs/sha256/") {
                assert_eq!(digest(content), sha256);
            }
        }
        let index: Value = serde_json::from_slice(&files["index.json"]).unwrap();
        assert_eq!(index["manifests"][0]["digest"], archive.digest);
        let docker: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        let plain = &files[docker[0]["Layers"][0].as_str().unwrap()];
        let layer = unpack(plain);
        assert_eq!(layer["opt/deep/file"], b"hello");
        assert!(layer.contains_key("opt/deep"), "parents must be there: {:?}", layer.keys());
        let config: Value = serde_json::from_slice(&files[docker[0]["Config"].as_str().unwrap()]).unwrap();
        assert_eq!(config["rootfs"]["diff_ids"][0], format!("sha256:{}", digest(plain)));
        assert_eq!(config["config"]["User"], "10001:10001");
    }
}
