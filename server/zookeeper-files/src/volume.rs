//! Finds the directories of servers on a volume, and reads their numbers. Changes nothing.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use zke_config::myid;
use zke_storage::disk::links;

use crate::in_place::FOLDER;

/// Maximum number of folders that are read on one volume, the highest first. A shared volume can have millions.
const SEARCHED_MAX: usize = 10_000;
/// More than the first line of a valid `myid` has.
const MYID_BYTES_MAX: u64 = 256;

/// Reads the file `myid` in `data_dir`. `None` if it does not exist.
///
/// # Errors
/// Those of the file system, and [`io::ErrorKind::InvalidData`] if it has no number.
pub fn read_myid(data_dir: &Path) -> io::Result<Option<u64>> {
    let mut content = Vec::new();
    match links::open_file(&data_dir.join(myid::FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?.take(MYID_BYTES_MAX).read_to_end(&mut content)?,
    };
    let number = myid::first_line(&content)?.parse();
    number.map(Some).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it has no number"))
}

/// Returns each directory that has a folder `version-2`, down to `depth_max` levels below `volume`, and an error for each
/// that cannot be read. It follows no link, and skips `lost+found` and hidden folders, in which some file systems show
/// their snapshots.
pub fn search(volume: &Path, depth_max: usize) -> Vec<io::Result<PathBuf>> {
    let (mut folders, mut found) = (vec![(volume.to_owned(), 0)], Vec::new());
    for next in 0..SEARCHED_MAX {
        let Some((folder, depth)) = folders.get(next).cloned() else { break };
        let entries = match folder.read_dir() {
            Ok(entries) => entries.flatten(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => {
                let why = format!(
                    "cannot look for the data of ZooKeeper in {}: {error}. Give zkd the right to read it",
                    folder.display()
                );
                found.push(Err(io::Error::new(error.kind(), why)));
                continue;
            }
        };
        for entry in entries {
            let name = entry.file_name();
            let is_skipped = name == "lost+found" || name.as_encoded_bytes().starts_with(b".");
            if name == FOLDER {
                found.push(Ok(folder.clone()));
            } else if !is_skipped
                && depth < depth_max
                && folders.len() < SEARCHED_MAX
                && entry.file_type().is_ok_and(|it| it.is_dir())
            {
                folders.push((entry.path(), depth + 1));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn myid_is_read_as_people_save_it() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_myid(dir.path()).unwrap(), None);
        for (content, expected) in [
            ("7", Some(7)),
            ("\u{feff}7\r\n", Some(7)),
            ("\n 7 \n# zk7\n", Some(7)),
            ("", None),
            ("zk7", None),
        ] {
            fs::write(dir.path().join("myid"), content).unwrap();
            assert_eq!(read_myid(dir.path()).ok(), expected.map(Some), "{content:?}");
        }
    }
}
