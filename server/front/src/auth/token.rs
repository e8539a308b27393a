//! The scheme `k8s`: service account tokens of Kubernetes, checked with the API server's public keys.
//!
//! This ensemble must be the only audience of a token. Otherwise a member, or a listener on the plain port, could use
//! the token elsewhere. Members never call the API server, so a token stays valid after its pod was deleted, until it
//! expires.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::{Value, json};

/// Maximum size of a token. Real tokens have about 1 KiB.
const TOKEN_MAX_BYTES: usize = 8 << 10;
/// The time by which our clock may be ahead of the API server's when a token expires. Kubernetes allows the same.
const EXPIRED_LEEWAY_S: u64 = 60;
/// The time by which our clock may be behind the API server's. A token is valid from its creation, so clients send it
/// seconds later, and they give up after a refusal. This is the shortest lifetime of a token: with such a clock, a token
/// that seems early has not expired.
const EARLY_LEEWAY_S: u64 = 600;

/// The audience, namespaces and keys against which tokens are checked.
#[derive(Debug)]
pub struct Tokens {
    audience: String,
    namespaces: Vec<String>,
    keys: Vec<Key>,
    clock: fn() -> SystemTime,
}

/// Why a token is refused. The message contains nothing of the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("this is not a projected service account token")]
    Malformed,
    #[error("the only audience of the token must be zkensemble://NAMESPACE/NAME of this ensemble")]
    Audience,
    #[error("the token has expired: the client must read its file again")]
    Expired,
    #[error("the token is not valid yet: check the clocks of this node and of the API server")]
    Early,
    #[error("auth.serviceAccounts.namespaces does not name the namespace of the service account")]
    Namespace,
    #[error("no known key of the API server has signed the token")]
    Signature,
}

#[derive(Deserialize)]
struct Claims {
    /// The audiences: a list, or a string if there is only one (RFC 7519).
    aud: Value,
    sub: String,
    nbf: u64,
    exp: u64,
}

/// A public key, for each algorithm that the API server can use (RFC 7518). The header of a token is never read, so a
/// client cannot choose the algorithm.
#[derive(Debug, Deserialize)]
#[serde(tag = "alg")]
enum Key {
    RS256 { n: String, e: String },
    ES256 { x: String, y: String },
    ES384 { x: String, y: String },
    ES512 { x: String, y: String },
}

impl Tokens {
    /// Uses the keys of a JSON Web Key Set (RFC 7517). Keys that cannot be read are left out.
    pub fn new(audience: String, namespaces: Vec<String>, jwks: &str, clock: fn() -> SystemTime) -> Self {
        let set: Value = serde_json::from_str(jwks).unwrap_or_default();
        let keys = set["keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|key| Key::deserialize(key).ok())
            .collect();
        Self { audience, namespaces, keys, clock }
    }

    /// Returns `namespace:serviceaccount`. The signature is not checked if `is_proven` returns true for the identity,
    /// so that a client cannot occupy a thread by repeating its token.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn identity(&self, token: &[u8], is_proven: impl Fn(&str) -> bool) -> Result<String, TokenError> {
        let token = Some(token).filter(|token| token.len() <= TOKEN_MAX_BYTES);
        let token = token.and_then(|token| str::from_utf8(token).ok()).ok_or(TokenError::Malformed)?;
        let token = token.trim_start_matches('\u{feff}').trim();
        let (claims, message, signature) = split(token).ok_or(TokenError::Malformed)?;
        let identity = self.subject(&claims)?;
        if is_proven(identity) || self.keys.iter().any(|key| key.verify(message, &signature).is_some()) {
            return Ok(identity.to_owned());
        }
        Err(TokenError::Signature)
    }

    /// Whether the service accounts of this namespace may log in.
    pub(crate) fn admits(&self, namespace: &str) -> bool {
        self.namespaces.iter().any(|allowed| allowed == namespace || allowed == "*")
    }

    fn subject<'a>(&self, claims: &'a Claims) -> Result<&'a str, TokenError> {
        let identity = claims.sub.strip_prefix("system:serviceaccount:").ok_or(TokenError::Malformed)?;
        let (namespace, _) = identity.split_once(':').ok_or(TokenError::Malformed)?;
        let now_s = (self.clock)().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if claims.aud != self.audience && claims.aud != json!([self.audience]) {
            Err(TokenError::Audience)
        } else if now_s > claims.exp.saturating_add(EXPIRED_LEEWAY_S) {
            Err(TokenError::Expired)
        } else if now_s < claims.nbf.saturating_sub(EARLY_LEEWAY_S) {
            Err(TokenError::Early)
        } else if self.admits(namespace) {
            Ok(identity)
        } else {
            Err(TokenError::Namespace)
        }
    }
}

impl Key {
    fn verify(&self, message: &[u8], signed: &[u8]) -> Option<()> {
        /// The first byte of an uncompressed elliptic curve point (SEC 1).
        const UNCOMPRESSED: u8 = 4;
        let (algorithm, x, y) = match self {
            Self::RS256 { n, e } => {
                let key = RsaPublicKeyComponents { n: decode(n)?, e: decode(e)? };
                return key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, message, signed).ok();
            }
            Self::ES256 { x, y } => (&signature::ECDSA_P256_SHA256_FIXED, x, y),
            Self::ES384 { x, y } => (&signature::ECDSA_P384_SHA384_FIXED, x, y),
            Self::ES512 { x, y } => (&signature::ECDSA_P521_SHA512_FIXED, x, y),
        };
        let point = [vec![UNCOMPRESSED], decode(x)?, decode(y)?].concat();
        UnparsedPublicKey::new(algorithm, point).verify(message, signed).ok()
    }
}

/// Returns the claims, the signed part and the signature of `header.claims.signature` (RFC 7515).
fn split(token: &str) -> Option<(Claims, &[u8], Vec<u8>)> {
    let (message, signature) = token.rsplit_once('.')?;
    let (_, claims) = message.split_once('.')?;
    Some((serde_json::from_slice(&decode(claims)?).ok()?, message.as_bytes(), decode(signature)?))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};

    use super::*;
    use crate::auth::config::AuthConfig;
    use crate::auth::identity::Identities;

    /// An API server whose clock shows second 10,000.
    struct Signer(EcdsaKeyPair);

    impl Signer {
        fn new() -> Self {
            Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
        }

        fn accepted_in(&self, namespace: &str) -> Tokens {
            let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
            let key = json!({"alg": "ES256", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)});
            let set = json!({"keys": [7, key]}).to_string();
            Tokens::new("us".into(), vec![namespace.into()], &set, || {
                UNIX_EPOCH + Duration::from_secs(10_000)
            })
        }

        /// Returns a valid token in which one claim is replaced.
        fn token(&self, claim: &str, value: Value) -> Vec<u8> {
            let mut claims =
                json!({"aud": ["us"], "sub": "system:serviceaccount:shop:cart", "nbf": 9_000, "exp": 11_000});
            claims[claim] = value;
            let message = format!("header.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
            let signature = self.0.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
            format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)).into()
        }
    }

    #[test]
    fn only_a_valid_token_with_this_ensemble_as_its_sole_audience_is_accepted() {
        let signer = Signer::new();
        for (claim, value, expected) in [
            ("exp", json!(u64::MAX), Ok("shop:cart")),
            ("exp", json!(9_950), Ok("shop:cart")),
            ("exp", json!(9_900), Err(TokenError::Expired)),
            ("exp", json!(null), Err(TokenError::Malformed)),
            ("nbf", json!(10_700), Err(TokenError::Early)),
            ("aud", json!("us"), Ok("shop:cart")),
            ("aud", json!("api"), Err(TokenError::Audience)),
            ("aud", json!(["api"]), Err(TokenError::Audience)),
            ("aud", json!(["us", "api"]), Err(TokenError::Audience)),
            ("aud", json!([]), Err(TokenError::Audience)),
            ("sub", json!("system:serviceaccount:shop2:cart"), Err(TokenError::Namespace)),
            ("sub", json!("shop:cart"), Err(TokenError::Malformed)),
            ("long", json!("x".repeat(TOKEN_MAX_BYTES)), Err(TokenError::Malformed)),
        ] {
            let found = signer.accepted_in("shop").identity(&signer.token(claim, value), |_| false);
            assert_eq!(found, expected.map(str::to_owned), "{claim}");
        }
        assert!(signer.accepted_in("*").identity(&signer.token("iss", json!("")), |_| false).is_ok());
    }

    #[test]
    fn a_new_token_is_accepted_if_the_clock_of_the_member_is_minutes_behind() {
        let signer = Signer::new();
        let found = signer.accepted_in("shop").identity(&signer.token("nbf", json!(10_300)), |_| false);
        assert_eq!(found, Ok("shop:cart".to_owned()));
    }

    #[test]
    fn a_forged_token_is_refused() {
        let tokens = Signer::new().accepted_in("shop");
        let forged = Signer::new().token("iss", json!(""));
        let unsigned = &forged[..=forged.iter().rposition(|byte| *byte == b'.').unwrap()];
        for token in [&forged, unsigned] {
            let found = tokens.identity(token, |_| false);
            assert_eq!(found, Err(TokenError::Signature));
        }
    }

    #[test]
    fn a_login_is_revoked_with_its_namespace_but_not_by_time_or_new_keys() {
        let (signer, mut identities) = (Signer::new(), Identities::of([127, 0, 0, 1].into()));
        let saved = ["\u{feff}".as_bytes(), &signer.token("iss", json!("")), b"\r\n"].concat();
        identities.add_by_token(&saved, &signer.accepted_in("shop")).unwrap();
        let later = Tokens {
            clock: || UNIX_EPOCH + Duration::from_secs(20_000),
            ..Signer::new().accepted_in("shop")
        };
        let revoked = [Some(later), Some(signer.accepted_in("*")), Some(signer.accepted_in("bank")), None]
            .map(|tokens| identities.is_revoked(&AuthConfig { tokens, ..AuthConfig::default() }));
        assert_eq!(revoked, [false, false, true, true]);
    }
}
