//! The client's side of DIGEST-MD5: for a person who logs in to this process, and for the login to a followed ZooKeeper.

use super::{DIGEST_URI, Directives, REALM, Response};
use crate::auth::secret::Secret;

/// Returns the response to a challenge of this process. The response never leaves the process, so the client's nonce
/// can be a constant.
pub fn respond(challenge: &[u8], user: &str, password: &Secret) -> String {
    respond_to((REALM, DIGEST_URI), challenge, "login", user, password).0
}

/// Returns the response for a service with this realm and URI, and the answer that proves that it has the password too.
pub fn respond_to(
    (realm, uri): (&str, &str),
    challenge: &[u8],
    cnonce: &str,
    user: &str,
    password: &Secret,
) -> (String, String) {
    let response = Response {
        user: user.to_owned(),
        realm: realm.to_owned(),
        nonce: Directives::parse(challenge).and_then(|all| all.text("nonce")).unwrap_or_default(),
        nonce_count: "00000001".to_owned(),
        cnonce: cnonce.to_owned(),
        uri: uri.to_owned(),
        quality: "auth".to_owned(),
        authzid: None,
        digest: String::new(),
    };
    let secret = response.secret(password.reveal());
    let [digest, proof] = ["AUTHENTICATE", ""].map(|method| response.digest_of(method, &secret));
    let Response { nonce, nonce_count, cnonce, .. } = response;
    let user = user.replace('\\', "\\\\").replace('"', "\\\"");
    let text = format!(
        "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc={nonce_count},\
         cnonce=\"{cnonce}\",digest-uri=\"{uri}\",response={digest}"
    );
    (text, format!("rspauth={proof}"))
}
