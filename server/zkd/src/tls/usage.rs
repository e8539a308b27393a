//! The extended key usage that a chain needs. As in Java, `anyExtendedKeyUsage` allows each; webpki ignores it.

use webpki::{Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage};

/// The OID of `anyExtendedKeyUsage` (RFC 5280, section 4.2.1.12).
const ANY: [usize; 5] = [2, 5, 29, 37, 0];

#[derive(Clone, Copy)]
pub enum Usage {
    Client,
    Server,
    /// Accepts all usages, to find out whether the rest of a chain is valid.
    Ignored,
}

impl ExtendedKeyUsageValidator for Usage {
    fn validate(&self, allowed: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        let required = match self {
            Self::Client => KeyUsage::client_auth(),
            Self::Server => KeyUsage::server_auth(),
            Self::Ignored => return Ok(()),
        };
        match required.validate(allowed) {
            Err(Error::RequiredEkuNotFoundContext(found)) if found.present.iter().any(|oid| *oid == ANY) => {
                Ok(())
            }
            verdict => verdict,
        }
    }
}
