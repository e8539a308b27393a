//! Reads input whose size has a limit. It never reads further than one byte past the limit, so a wrong file or an endless
//! stream cannot exhaust the memory.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The limit for a file with settings, keys or certificates. The certificates of all public CAs have less than 1 MiB.
const SETTINGS_MIB_MAX: usize = 16;

/// Reads a file with settings, keys or certificates.
///
/// # Errors
/// As for [`read`].
pub fn read_settings(path: &Path) -> io::Result<Vec<u8>> {
    read(File::open(path)?, SETTINGS_MIB_MAX)
}

/// Reads `input` to its end.
///
/// # Errors
/// [`ErrorKind::FileTooLarge`] if it has more than `mib_max` MiB, and the errors of `input`.
pub fn read(input: impl Read, mib_max: usize) -> io::Result<Vec<u8>> {
    let (mut bytes, bytes_max) = (Vec::new(), mib_max << 20);
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let message = format!("it has more than {mib_max} MiB: check that it is the right file");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_past_the_limit_is_refused_after_one_more_byte() {
        assert_eq!(read(io::repeat(0).take(1 << 20), 1).unwrap().len(), 1 << 20);
        for size in [2 << 20, 20 << 20] {
            let mut input = io::repeat(0).take(size);
            assert_eq!(read(&mut input, 1).unwrap_err().kind(), ErrorKind::FileTooLarge);
            assert_eq!(size - input.limit(), (1 << 20) + 1);
        }
    }
}
