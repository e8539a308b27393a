//! The file `myid`, which has the number of a server.

use std::io;

use crate::encoding::{NotUtf8, decode};
use crate::properties::lines;

pub const FILE: &str = "myid";

/// Returns the first line that is not blank. ZooKeeper ignores the others too.
///
/// # Errors
/// Those of [`decode`].
pub fn first_line(content: &[u8]) -> io::Result<String> {
    let text = decode(content, NotUtf8::Latin1)?;
    Ok(lines(text.trim()).next().unwrap_or_default().trim().to_owned())
}
