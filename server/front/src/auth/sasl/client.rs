//! The client's side of DIGEST-MD5, for a person who logs in to this process with a password.

use super::{DIGEST_URI, Directives, REALM, Response};
use crate::auth::secret::Secret;

/// Returns the response to a challenge of this process. The response never leaves the process, so the client's nonce
/// can be a constant.
pub fn respond(challenge: &[u8], user: &str, password: &Secret) -> String {
    let response = Response {
        user: user.to_owned(),
        realm: REALM.to_owned(),
        nonce: Directives::parse(challenge).and_then(|all| all.text("nonce")).unwrap_or_default(),
        nonce_count: "00000001".to_owned(),
        cnonce: "login".to_owned(),
        uri: DIGEST_URI.to_owned(),
        quality: "auth".to_owned(),
        authzid: None,
        digest: String::new(),
    };
    let digest = response.digest_of("AUTHENTICATE", &response.secret(password.reveal()));
    let Response { nonce, nonce_count, cnonce, .. } = response;
    let user = user.replace('\\', "\\\\").replace('"', "\\\"");
    format!(
        "charset=utf-8,username=\"{user}\",realm=\"{REALM}\",nonce=\"{nonce}\",nc={nonce_count},\
         cnonce=\"{cnonce}\",digest-uri=\"{DIGEST_URI}\",response={digest}"
    )
}
