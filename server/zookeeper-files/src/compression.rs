//! Decompresses snapshots. ZooKeeper writes them without compression, with gzip, or with the snappy format of the
//! library snappy-java.

use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::GzDecoder;

/// Returns the content of a snapshot. The name of its file shows the compression.
pub(crate) fn decompressed<'a>(name: &str, file: impl BufRead + 'a) -> Box<dyn BufRead + 'a> {
    match name.rsplit_once('.') {
        Some((_, "gz")) => Box::new(BufReader::new(GzDecoder::new(file))),
        Some((_, "snappy")) => Box::new(BufReader::new(SnappyJava::new(file))),
        _ => Box::new(file),
    }
}

/// Returns the content of a file with any name. Its first bytes show the compression.
pub(crate) fn decompressed_by_content<'a>(mut file: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let name = match file.fill_buf()? {
        [0x1f, 0x8b, ..] => ".gz",
        begin if begin.starts_with(&MAGIC) => ".snappy",
        _ => "",
    };
    Ok(decompressed(name, file))
}

/// Reads the format of snappy-java: a header, then blocks. Each block is compressed separately, and begins with its
/// length as a big-endian int.
struct SnappyJava<R> {
    from: R,
    decoder: snap::raw::Decoder,
    block: Vec<u8>,
    taken: usize,
}

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The size of the header: magic, version, and the oldest version that can read the file.
const HEADER_BYTES: usize = 16;
/// The limit for one block. ZooKeeper uses the default of snappy-java, 32 KiB.
const BLOCK_BYTES_MAX: usize = 64 << 20;

impl<R: BufRead> SnappyJava<R> {
    fn new(from: R) -> Self {
        Self { from, decoder: snap::raw::Decoder::new(), block: Vec::new(), taken: 0 }
    }

    /// Reads the next block. At the end of the file, the block is empty.
    fn next_block(&mut self) -> io::Result<()> {
        (self.block, self.taken) = (Vec::new(), 0);
        while self.block.is_empty() && !self.from.fill_buf()?.is_empty() {
            let mut len = [0; 4];
            self.from.read_exact(&mut len)?;
            // The header is at the beginning, and is repeated where files were concatenated.
            if len == MAGIC[..4] {
                let mut header = [0; HEADER_BYTES - 4];
                self.from.read_exact(&mut header)?;
                if header[..4] != MAGIC[4..] {
                    return Err(invalid("the snappy-java header is missing"));
                }
                continue;
            }
            let len = u32::from_be_bytes(len) as usize;
            if len > BLOCK_BYTES_MAX {
                return Err(invalid("a compressed block has an invalid length"));
            }
            let mut compressed = Vec::new();
            self.from.by_ref().take(len as u64).read_to_end(&mut compressed)?;
            if compressed.len() < len {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            // Check the length first: the decoder reserves as much memory as the block claims to need.
            if snap::raw::decompress_len(&compressed).map_err(invalid)? > BLOCK_BYTES_MAX {
                return Err(invalid("a decompressed block would be too long"));
            }
            self.block = self.decoder.decompress_vec(&compressed).map_err(invalid)?;
        }
        Ok(())
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl<R: BufRead> Read for SnappyJava<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.block.len() {
            self.next_block()?;
        }
        let rest = &self.block[self.taken..];
        let len = rest.len().min(buf.len());
        buf[..len].copy_from_slice(&rest[..len]);
        self.taken += len;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn read(name: &str, file: &[u8]) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        decompressed(name, file).read_to_end(&mut content).map(|_| content)
    }

    #[test]
    fn snappy_in_blocks() {
        let mut file = Vec::new();
        let content: Vec<u8> = (0..100_000_u32).flat_map(u32::to_be_bytes).collect();
        for half in content.chunks(200_000) {
            file.extend([&MAGIC[..], &[0, 0, 0, 1, 0, 0, 0, 1]].concat());
            for block in half.chunks(32 << 10) {
                let block = snap::raw::Encoder::new().compress_vec(block).unwrap();
                file.extend((block.len() as u32).to_be_bytes());
                file.extend(block);
            }
        }
        assert_eq!(read("snapshot.1f.snappy", &file).unwrap(), content);
        let cut = read("snapshot.1f.snappy", &file[..file.len() - 1]).unwrap_err();
        assert_eq!(cut.kind(), io::ErrorKind::UnexpectedEof);
        // A block that claims to hold 4 GiB.
        let huge = [&file[..16], &[0, 0, 0, 6, 0xff, 0xff, 0xff, 0xff, 0x0f, 0]].concat();
        assert_eq!(read("snapshot.1f.snappy", &huge).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn gzip_and_plain() {
        let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        file.write_all(b"content").unwrap();
        assert_eq!(read("snapshot.0.gz", &file.finish().unwrap()).unwrap(), b"content");
        assert_eq!(read("snapshot.0", b"content").unwrap(), b"content");
    }
}
