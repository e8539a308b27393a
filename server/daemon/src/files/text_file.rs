//! Reads the text files of a configuration: `zoo.cfg`, `myid`, JAAS files and start scripts.

use std::path::Path;
use std::{fs, io};

pub use zke_config::encoding::NotUtf8;
use zke_config::encoding::decode;
pub use zke_config::properties::{is_space, lines};

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads a text file.
///
/// # Errors
/// Those of the file system, and of [`decode`].
pub fn read(path: &Path, not_utf8: NotUtf8) -> io::Result<String> {
    decode(&fs::read(path)?, not_utf8)
}
