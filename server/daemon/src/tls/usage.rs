//! The extended key usage that a chain needs. As in Java, `anyExtendedKeyUsage` allows each; webpki ignores it.

use webpki::{
    Error, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage, RequiredEkuNotFoundContext,
};
use x509_parser::prelude::{NSCertType, ParsedExtension, X509Certificate, X509Extension};

/// The OIDs of RFC 5280, section 4.2.1.12. They are compared as DER, because a decoded number can overflow.
const ANY: KeyPurposeId<'_> = KeyPurposeId::new(&[0x55, 29, 37, 0]);
const SERVER_AUTH: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 1]);
const CLIENT_AUTH: KeyPurposeId<'_> = KeyPurposeId::new(&[0x2b, 6, 1, 5, 5, 7, 3, 2]);

#[derive(Clone, Copy)]
pub enum Usage {
    Client,
    Server,
    /// Accepts all usages, to find out whether the rest of a chain is valid.
    Ignored,
}

impl Usage {
    /// Checks the key usage and Netscape's type of a certificate. Java does so; webpki ignores both.
    pub fn is_allowed_by(self, leaf: &X509Certificate<'_>) -> bool {
        let has_type = match self {
            Self::Client => NSCertType::ssl_client,
            Self::Server => NSCertType::ssl_server,
            Self::Ignored => return true,
        };
        let mut extensions = leaf.extensions().iter().map(X509Extension::parsed_extension);
        leaf.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()))
            && !extensions.any(|it| matches!(it, ParsedExtension::NSCertType(types) if !has_type(types)))
    }
}

impl ExtendedKeyUsageValidator for Usage {
    fn validate(&self, allowed: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        let (required, id) = match self {
            Self::Client => (KeyUsage::client_auth(), CLIENT_AUTH),
            Self::Server => (KeyUsage::server_auth(), SERVER_AUTH),
            Self::Ignored => return Ok(()),
        };
        let allowed = allowed.collect::<Result<Vec<_>, _>>()?;
        if allowed.is_empty() || allowed.contains(&id) || allowed.contains(&ANY) {
            return Ok(());
        }
        Err(Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext { required, present: Vec::new() }))
    }
}
