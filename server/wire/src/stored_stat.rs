//! The form in which ZooKeeper stores the numbers of a node, and its digest of a node.

/// The fields that ZooKeeper stores for a node besides its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoredStat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime_ms: i64,
    pub mtime_ms: i64,
    pub version: i32,
    /// The number of children that were ever created. Clients see a different number.
    pub cversion: i32,
    pub aversion: i32,
    /// The id of a session, or a number that marks a container or a TTL node.
    pub ephemeral_owner: i64,
    pub pzxid: i64,
}

impl StoredStat {
    /// The fields of a node that a transaction creates.
    pub fn created(zxid: i64, time_ms: i64, ephemeral_owner: i64) -> Self {
        Self {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime_ms: time_ms,
            mtime_ms: time_ms,
            ephemeral_owner,
            ..Self::default()
        }
    }

    /// Returns the node's part of the digest of ZooKeeper 3.6 and later, which is a wrapping sum. The path of the root is
    /// empty.
    ///
    /// There are two values, because ZooKeeper encodes paths in Java's default charset. The first is for UTF-8. The second
    /// is for ASCII with `?` for every other character, as up to Java 17 in the POSIX locale.
    pub fn digests(&self, path: &str, data: Option<&[u8]>) -> [i64; 2] {
        if path.starts_with("/zookeeper/") {
            return [0, 0];
        }
        let digest = |path: &str| {
            let mut crc = crc32fast::Hasher::new();
            crc.update(path.as_bytes());
            crc.update(data.unwrap_or_default());
            crc.update(
                [self.czxid, self.mzxid, self.pzxid, self.ctime_ms, self.mtime_ms]
                    .map(i64::to_be_bytes)
                    .as_flattened(),
            );
            crc.update([self.version, self.cversion, self.aversion].map(i32::to_be_bytes).as_flattened());
            crc.update(&self.ephemeral_owner.to_be_bytes());
            i64::from(crc.finalize())
        };
        let usual = digest(path);
        [usual, if path.is_ascii() { usual } else { digest(&path.replace(|c: char| !c.is_ascii(), "?")) }]
    }
}
