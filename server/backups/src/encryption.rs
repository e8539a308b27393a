//! Encryption of whole archives in the format of age, so that the `age` program can open them.
#![expect(deprecated, reason = "age-keygen creates X25519 keys by default")]

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, BufReader, Cursor, Read};
use std::num::ParseIntError;
use std::sync::Arc;

use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use zke_config::encoding::{NotUtf8, decode};
use zke_config::properties::lines;

use crate::error::{Error, ErrorKind};

const MAGIC: &[u8] = b"age-encryption.org/";
/// The size of the read buffer: large enough to read a network volume at full speed.
const BUFFER_BYTES: usize = 1 << 20;

/// One or more age keys. A backup is encrypted for all of them, and each secret key opens it.
#[derive(Clone)]
pub struct Keys {
    secret: Vec<Arc<dyn Identity + Send + Sync>>,
    public: Vec<Arc<dyn Recipient + Send + Sync>>,
    post_quantum: usize,
    /// The public keys of the key file.
    named: BTreeSet<String>,
}

/// A hash of the public keys in a key file. It is not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct KeysId(pub(crate) u64);

impl Keys {
    /// Reads one secret or public key per line. Empty lines and comments are ignored.
    pub fn parse(file: &(impl AsRef<[u8]> + ?Sized)) -> Result<Keys, Error> {
        let text = decode(file.as_ref(), NotUtf8::Replace)
            .map_err(|error| Error::new(ErrorKind::WrongKey, format!("cannot read the key file: {error}")))?;
        let invalid = |what: &str| {
            Error::new(ErrorKind::WrongKey, format!("{what} has no age key: use the output of age-keygen"))
        };
        let mut keys =
            Keys { secret: Vec::new(), public: Vec::new(), post_quantum: 0, named: BTreeSet::new() };
        for (number, line) in (1..).zip(lines(&text).map(str::trim)) {
            if let Ok(secret) = line.parse::<x25519::Identity>() {
                keys.named.insert(secret.to_public().to_string());
                keys.add_classic(secret);
            } else if let Ok(secret) = line.parse::<pq::Identity>() {
                keys.named.insert(secret.to_public().to_string());
                keys.add_post_quantum(secret);
            } else if let Ok(public) = line.parse::<x25519::Recipient>() {
                keys.named.insert(public.to_string());
                keys.public.push(Arc::new(public));
            } else if let Ok(public) = line.parse::<pq::Recipient>() {
                keys.named.insert(public.to_string());
                keys.public.push(Arc::new(public));
                keys.post_quantum += 1;
            } else if !line.is_empty() && !line.starts_with('#') {
                return Err(invalid(&format!("line {number} of the key file")));
            }
        }
        if keys.public.is_empty() { Err(invalid("the key file")) } else { Ok(keys) }
    }

    /// Returns keys that can write a backup and read it back. If all are public, it adds a secret key that is never stored.
    pub fn for_backup(mut self) -> Result<Keys, Error> {
        if (1..self.public.len()).contains(&self.post_quantum) {
            let message =
                "cannot encrypt for both post-quantum and classic keys: keep one kind in the key file";
            return Err(Error::new(ErrorKind::WrongKey, message));
        }
        match (self.secret.len(), self.post_quantum) {
            (0, 0) => self.add_classic(x25519::Identity::generate()),
            (0, _) => self.add_post_quantum(pq::Identity::generate()),
            _ => {}
        }
        Ok(self)
    }

    /// The result depends neither on the order of the keys, nor on whether the file has their secret parts.
    pub fn id(&self) -> KeysId {
        let hash =
            digest(&SHA256, Vec::from_iter(self.named.iter().map(String::as_str)).join("\n").as_bytes());
        KeysId(u64::from_be_bytes(std::array::from_fn(|at| hash.as_ref()[at])))
    }

    /// Whether the key file has the secret part of each key.
    pub(crate) fn are_all_secret(&self) -> bool {
        self.secret.len() >= self.named.len()
    }

    pub(crate) fn encryptor(&self) -> io::Result<Encryptor> {
        Encryptor::with_recipients(self.public.iter().map(|key| &**key as &dyn Recipient))
            .map_err(io::Error::other)
    }

    fn add_classic(&mut self, secret: x25519::Identity) {
        self.public.push(Arc::new(secret.to_public()));
        self.secret.push(Arc::new(secret));
    }

    fn add_post_quantum(&mut self, secret: pq::Identity) {
        self.public.push(Arc::new(secret.to_public()));
        self.secret.push(Arc::new(secret));
        self.post_quantum += 1;
    }
}

impl fmt::Display for KeysId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl From<KeysId> for String {
    fn from(id: KeysId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for KeysId {
    type Error = ParseIntError;

    fn try_from(text: String) -> Result<KeysId, ParseIntError> {
        u64::from_str_radix(&text, 16).map(KeysId)
    }
}

/// A reader of the bytes of an archive without their encryption. Its errors wrap an [`Error`].
pub struct Plaintext {
    source: Box<dyn Read + Send>,
    name: String,
    pub(crate) was_encrypted: bool,
}

impl Plaintext {
    /// Detects encryption by the first bytes. `name` is used in messages.
    pub fn open(
        stored: impl Read + Send + 'static,
        name: &str,
        keys: Option<&Keys>,
    ) -> Result<Plaintext, Error> {
        let mut stored = BufReader::with_capacity(BUFFER_BYTES, stored);
        let mut start = Vec::new();
        stored
            .by_ref()
            .take(MAGIC.len() as u64)
            .read_to_end(&mut start)
            .map_err(|error| unreadable(name, &error))?;
        let was_encrypted = start == MAGIC;
        let stored = Cursor::new(start).chain(stored);
        if !was_encrypted {
            return Ok(Plaintext { source: Box::new(stored), name: name.to_owned(), was_encrypted });
        }
        let secret = keys.map_or(&[][..], |keys| &keys.secret);
        let identities = secret.iter().map(|key| &**key as &dyn Identity);
        match Decryptor::new_buffered(stored).and_then(|header| header.decrypt(identities)) {
            Ok(source) => Ok(Plaintext { source: Box::new(source), name: name.to_owned(), was_encrypted }),
            Err(DecryptError::NoMatchingKeys) => {
                let problem =
                    if secret.is_empty() { ", and no secret key was given" } else { " with another key" };
                let message = format!(
                    "{name} is encrypted{problem}: pass its key with --backup-key-file. On Kubernetes, name its Secret with --encryption-secret or encryption.secretRef"
                );
                Err(Error::new(ErrorKind::WrongKey, message))
            }
            Err(DecryptError::Io(error)) => Err(unreadable(name, &error)),
            Err(_) => Err(damaged(name)),
        }
    }
}

impl Read for Plaintext {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.source.read(buf).map_err(|error| io::Error::other(unreadable(&self.name, &error)))
    }
}

fn unreadable(name: &str, error: &io::Error) -> Error {
    match error.kind() {
        // These come from age. Files and downloads have other kinds.
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => damaged(name),
        _ => Error::io(format_args!("read {name}"), error),
    }
}

fn damaged(name: &str) -> Error {
    let message = format!(
        "{name} is damaged or cut short, so it cannot be decrypted; copy it again or use another archive"
    );
    Error::new(ErrorKind::Corrupt, message)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use age::secrecy::ExposeSecret as _;

    use super::*;

    fn encrypt(keys: &Keys) -> Vec<u8> {
        let mut writer = keys.encryptor().unwrap().wrap_output(Vec::new()).unwrap();
        writer.write_all(b"tree").unwrap();
        writer.finish().unwrap()
    }

    fn decrypt(stored: &[u8], keys: &Keys) -> Result<String, ErrorKind> {
        let plain =
            Plaintext::open(Cursor::new(stored.to_vec()), "a", Some(keys)).map_err(|error| error.kind)?;
        io::read_to_string(plain).map_err(|error| Error::io("read", &error).kind)
    }

    #[test]
    fn a_key_file_is_read_as_editors_save_it() {
        let key = x25519::Identity::generate().to_public().to_string();
        for (mark, end) in [("\u{feff}", "\r\n"), ("", "\r")] {
            let keys = Keys::parse(&format!("{mark}# backups{end}{key}{end}")).unwrap();
            assert_eq!(keys.id(), Keys::parse(&key).unwrap().id());
        }
        let wide = Vec::from_iter(key.encode_utf16().flat_map(u16::to_le_bytes));
        assert!(Keys::parse(&wide).err().unwrap().message.contains("UTF-16"));
    }

    #[test]
    fn a_backup_for_a_public_key_can_be_read_back_and_later_only_with_the_secret_key() {
        let (classic, new) = (x25519::Identity::generate(), pq::Identity::generate());
        let both = format!(
            "# old\r\n{}\r\n\n{}",
            classic.to_string().expose_secret(),
            new.to_string().expose_secret()
        );
        let both = Keys::parse(&both).unwrap();
        for public in [classic.to_public().to_string(), new.to_public().to_string()] {
            let [writer, later] = [(); 2].map(|()| Keys::parse(&public).unwrap().for_backup().unwrap());
            assert!(writer.id() == later.id() && writer.id() != both.id());
            let stored = encrypt(&writer);
            assert_eq!(decrypt(&stored, &writer).unwrap(), "tree");
            assert_eq!(decrypt(&stored, &both).unwrap(), "tree");
            assert_eq!(decrypt(&stored, &later), Err(ErrorKind::WrongKey));
            for bad in [&stored[..40], &stored[..stored.len() - 1], &[&stored[..], b"x"].concat()] {
                assert_eq!(decrypt(bad, &both), Err(ErrorKind::Corrupt));
            }
        }
        let public = format!("{}\n{}", new.to_public(), classic.to_public());
        assert_eq!(Keys::parse(&public).unwrap().id(), both.id());
        assert!(both.for_backup().is_err());
    }

    #[test]
    fn a_malformed_key_file_is_refused_and_not_shown() {
        assert!(Keys::parse("# nothing\n").is_err());
        let message = Keys::parse("\nAGE-SECRET-KEY-1TYPO").err().unwrap().message;
        assert!(message.starts_with("line 2 ") && !message.contains("TYPO"), "{message}");
    }
}
