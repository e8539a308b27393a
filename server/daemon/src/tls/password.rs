//! The password of a key store or a trust store. Only a line ending in its file is not a part of it.

use std::path::Path;

use zke_front::auth::secret::Secret;

use super::TlsError;
use super::keystore::StoreError;
use crate::config::{Password, Store};

#[derive(PartialEq, Eq)]
pub enum StorePassword {
    Setting(Option<Secret>),
    /// The whole content of the file.
    File(Secret),
}

impl StorePassword {
    pub fn read(store: &Store) -> Result<Self, TlsError> {
        match &store.password {
            None => Ok(Self::Setting(None)),
            Some(Password::Text(text)) => Ok(Self::Setting(Some(text.clone()))),
            Some(Password::File(path)) => match std::fs::read(path) {
                Ok(bytes) => Ok(Self::File(Secret::new(String::from_utf8_lossy(&bytes)))),
                Err(source) if is_in_a_folder(path) => Err(TlsError::Read { path: path.clone(), source }),
                Err(source) => Err(TlsError::PasswordPath { store: store.path.clone(), source }),
            },
        }
    }

    /// Opens a store. Of a file, it tries the first line, and then, as ZooKeeper does, everything but a final line feed.
    pub fn unlock<T>(
        &self,
        open: impl Fn(Option<&Secret>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let text = match self {
            Self::Setting(password) => return open(password.as_ref()),
            Self::File(text) => text.reveal(),
        };
        let (line, whole) =
            (text.lines().next().unwrap_or_default(), text.strip_suffix('\n').unwrap_or(text));
        let with = |password: &str| open(Some(&Secret::new(password)));
        with(line).or_else(|error| match error.is_wrong_password() {
            true => with(whole).map_err(|_| peculiarity(line).map_or(error, StoreError::PasswordFile)),
            false => Err(error),
        })
    }
}

/// Whether a value is certainly a path, and not the password itself.
fn is_in_a_folder(path: &Path) -> bool {
    path.parent().is_some_and(|folder| folder.file_name().is_some() && folder.is_dir())
}

/// Returns what an editor may have added to a password that does not work.
fn peculiarity(password: &str) -> Option<&'static str> {
    let all = [
        (password.starts_with('\u{feff}'), "begins with a byte order mark"),
        (
            password.contains(['\0', char::REPLACEMENT_CHARACTER]),
            "is in another encoding, such as UTF-16 or Latin-1",
        ),
        (password.is_empty(), "has no text in its first line"),
        (password.trim() != password, "has a space or a carriage return beside the password"),
    ];
    all.into_iter().find_map(|(applies, text)| applies.then_some(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::StoreKind;
    use crate::tls::{keystore, provider};

    fn open(kind: StoreKind, store: &[u8], file: &str) -> Result<(), String> {
        let provider = provider(&[]).unwrap();
        let opened = StorePassword::File(Secret::new(file))
            .unlock(|password| keystore::key_pair(kind, store, password, None, &provider));
        opened
            .map(|pair| drop(provider.key_provider.load_private_key(pair.key).unwrap()))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_password_file_is_not_corrected_but_its_fault_is_named() {
        let open =
            |file| open(StoreKind::Jks, include_bytes!("../../../key-stores/src/testdata/renewed.jks"), file);
        for file in ["apassword", "apassword\n", "apassword\r\n", "apassword\nmore\n"] {
            assert_eq!(open(file), Ok(()));
        }
        for (file, cause) in
            [("\u{feff}apassword", "begins with a byte"), ("apassword \n", "a space"), ("a\0p\0", "UTF-16")]
        {
            assert!(open(file).unwrap_err().contains(cause), "{cause}");
        }
    }

    /// The key is from `openssl pkcs8 -topk8`. Its password ends with a carriage return.
    #[test]
    fn an_encrypted_pem_key_is_opened_with_the_password_that_zookeeper_reads() {
        let open = |file| {
            open(StoreKind::Pem, include_bytes!("../../../key-stores/src/testdata/encrypted.pem"), file)
        };
        assert_eq!(open("apassword\r\n"), Ok(()));
        assert!(open("apassword\n").unwrap_err().contains("does not decrypt"));
    }
}
