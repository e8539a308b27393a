//! The folders of this checkout, and the caches that all checkouts share.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};

/// The folder with links to kubectl and Helm, which `target/local/env` adds to PATH.
pub(crate) const LINKS: &str = "target/local/bin";

/// One clone of the repository.
#[derive(Clone, Debug)]
pub struct Checkout {
    root: PathBuf,
}

impl Checkout {
    /// Finds the checkout to which the running `cargo` command belongs, or the one that contains
    /// the working directory.
    pub fn find() -> Result<Self> {
        let start = match std::env::var_os("CARGO_MANIFEST_DIR") {
            Some(package) => PathBuf::from(package),
            None => std::env::current_dir().context("find the working directory")?,
        };
        for directory in start.ancestors() {
            if directory.join("xtask/Cargo.toml").is_file() && directory.join("Cargo.lock").is_file() {
                let root =
                    directory.canonicalize().with_context(|| format!("resolve {}", directory.display()))?;
                return Ok(Self { root });
            }
        }
        bail!("{} is not inside a checkout of zkensemble; change into one", start.display())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn path(&self, below: &str) -> PathBuf {
        self.root.join(below)
    }

    /// The folder with the state and the logs of the local cluster. It is inside the checkout, even if Cargo's output
    /// is elsewhere. If it is a link to the folder of another work tree, tests use that tree's cluster.
    pub fn local(&self) -> PathBuf {
        let folder = self.path("target/local");
        fs::read_link(&folder).unwrap_or(folder)
    }

    /// The folder with links to the programs that a user of the local cluster needs.
    pub fn links(&self) -> PathBuf {
        self.path(LINKS)
    }

    /// The folder with the image archives.
    pub fn images(&self) -> PathBuf {
        self.path("target/image")
    }

    /// Cargo's output folder, determined as Cargo does it.
    pub fn cargo_target(&self) -> PathBuf {
        self.root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
    }
}

/// The cache for everything that is built once per machine.
pub fn cache() -> Result<PathBuf> {
    let base = match (std::env::var_os("XDG_CACHE_HOME"), std::env::var_os("HOME")) {
        (Some(cache), _) if !cache.is_empty() => PathBuf::from(cache),
        (_, Some(home)) => Path::new(&home).join(".cache"),
        _ => bail!("neither XDG_CACHE_HOME nor HOME is set; set one to say where build caches may go"),
    };
    Ok(base.join("zkensemble"))
}

/// Creates `directory` completely or not at all. `fill` writes to a temporary folder, which is
/// renamed at the end. Does nothing if `directory` exists. Other threads and processes that call
/// this at the same time wait for the first one.
pub fn make_once(directory: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let _lock = lock(&directory.with_extension("lock"))?;
    if directory.is_dir() {
        return Ok(());
    }
    let unfinished = directory.with_extension("unfinished");
    // A process that was killed leaves its folder behind.
    remove(&unfinished)?;
    fs::create_dir_all(&unfinished).with_context(|| format!("create {}", unfinished.display()))?;
    let filled = fill(&unfinished).and_then(|()| {
        rename(&unfinished, directory)
            .with_context(|| format!("rename the new folder to {}", directory.display()))
    });
    remove(&unfinished)?;
    filled
}

/// Waits until no other thread or process holds the lock of this file. Closing the file releases
/// the lock.
pub fn lock(path: &Path) -> Result<File> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
    file.lock().with_context(|| format!("wait for the lock {}", path.display()))?;
    Ok(file)
}

fn remove(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", folder.display()))
        }
        _ => Ok(()),
    }
}

#[expect(clippy::disallowed_methods, reason = "a cache entry lost in a power cut is built again")]
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// A short hash of all inputs of a build, for use as its name.
pub fn key<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hex(&hash.finalize())[..16].to_owned()
}

/// Lower-case hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Fails unless a downloaded file has this checksum.
pub fn verify_sha256(file: &Path, expected: &str) -> Result<()> {
    let bytes = fs::read(file).with_context(|| format!("read {}", file.display()))?;
    let found = hex(&Sha256::digest(bytes));
    ensure!(found == expected, "{} has the SHA-256 {found} instead of {expected}", file.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::thread;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_key_distinguishes_the_boundaries_between_its_parts() {
        assert_ne!(key([b"ab".as_slice(), b"c"]), key([b"a".as_slice(), b"bc"]));
        assert_eq!(key([b"ab".as_slice()]).len(), 16);
    }

    #[test]
    fn a_failed_fill_leaves_nothing() {
        let base = std::env::temp_dir().join(format!("zke-make-once-{}", std::process::id()));
        let target = base.join("entry");
        assert!(make_once(&target, |_| bail!("no")).is_err());
        let left: Vec<_> = fs::read_dir(&base).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["entry.lock"]);
        make_once(&target, |folder| Ok(fs::write(folder.join("file"), "x")?)).unwrap();
        make_once(&target, |_| bail!("must not run again")).unwrap();
        assert_eq!(fs::read(target.join("file")).unwrap(), b"x");
        fs::remove_dir_all(base).unwrap();
    }
    #[test]
    fn threads_that_need_the_same_folder_fill_it_once() {
        let base = std::env::temp_dir().join(format!("zke-make-once-threads-{}", std::process::id()));
        let (target, filled) = (base.join("entry"), AtomicUsize::new(0));
        let fill = |folder: &Path| {
            filled.fetch_add(1, Relaxed);
            thread::sleep(Duration::from_millis(50));
            Ok(fs::write(folder.join("file"), "x")?)
        };
        thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(|| make_once(&target, fill)));
            threads.into_iter().for_each(|thread| thread.join().unwrap().unwrap());
        });
        assert_eq!(filled.into_inner(), 1);
        assert!(target.join("file").exists());
        fs::remove_dir_all(base).unwrap();
    }
}
