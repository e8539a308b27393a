//! The digests and messages of SASL DIGEST-MD5 (RFC 2831), and the client's side of a login.
//!
//! The caller supplies the client's nonce, so this module needs no randomness.

use md5::{Digest as _, Md5};

/// The name that ZooKeeper gives itself in every mechanism, whatever the host is called.
pub const REALM: &str = "zk-sasl-md5";
pub const DIGEST_URI: &str = "zookeeper/zk-sasl-md5";
/// The longest response that Java's server accepts.
pub const RESPONSE_MAX_BYTES: usize = 4_096;

/// Returns the response to a challenge of a client port. `None` if the challenge has no nonce.
pub fn respond(challenge: &[u8], cnonce: &str, user: &str, password: &str) -> Option<String> {
    respond_to((REALM, DIGEST_URI), challenge, cnonce, user, password).map(|(response, _)| response)
}

/// Returns the response for a service with this realm and URI, and the answer that proves that it has the password too.
/// `None` if the challenge has no nonce.
pub fn respond_to(
    (realm, uri): (&str, &str),
    challenge: &[u8],
    cnonce: &str,
    user: &str,
    password: &str,
) -> Option<(String, String)> {
    let response = Response {
        user: user.to_owned(),
        realm: realm.to_owned(),
        nonce: Directives::parse(challenge)?.text("nonce")?,
        nonce_count: "00000001".to_owned(),
        cnonce: cnonce.to_owned(),
        uri: uri.to_owned(),
        quality: "auth".to_owned(),
        authzid: None,
        digest: String::new(),
    };
    let secret = response.secret(password);
    let [digest, proof] = ["AUTHENTICATE", ""].map(|method| response.digest_of(method, &secret));
    let Response { nonce, nonce_count, cnonce, .. } = response;
    let user = user.replace('\\', "\\\\").replace('"', "\\\"");
    let text = format!(
        "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc={nonce_count},\
         cnonce=\"{cnonce}\",digest-uri=\"{uri}\",response={digest},qop=auth"
    );
    Some((text, format!("rspauth={proof}")))
}

/// A client's digest-response.
pub struct Response {
    pub user: String,
    pub realm: String,
    pub nonce: String,
    pub nonce_count: String,
    pub cnonce: String,
    pub uri: String,
    pub quality: String,
    pub authzid: Option<String>,
    pub digest: String,
}

impl Response {
    /// # Errors
    /// The name of the part that is missing.
    pub fn parse(token: &[u8]) -> Result<Self, &'static str> {
        if token.is_empty() || token.len() > RESPONSE_MAX_BYTES {
            return Err("a directive");
        }
        let directives = Directives::parse(token).ok_or("a closing quote")?;
        let text = |name: &'static str| directives.text(name).ok_or(name);
        Ok(Self {
            user: text("username")?,
            realm: directives.text("realm").unwrap_or_default(),
            nonce: text("nonce")?,
            nonce_count: text("nc")?,
            cnonce: text("cnonce")?,
            uri: text("digest-uri")?,
            quality: directives.text("qop").unwrap_or_else(|| "auth".to_owned()),
            authzid: directives.text("authzid"),
            digest: text("response")?,
        })
    }

    /// HA1 of the RFC, for algorithm md5-sess.
    pub fn secret(&self, password: &str) -> String {
        let credentials = [hashed(&self.user), hashed(&self.realm), hashed(password)].join(&b':');
        let mut session = Md5::new();
        session.update(Md5::digest(credentials));
        session.update(format!(":{}:{}", self.nonce, self.cnonce));
        if let Some(authzid) = &self.authzid {
            session.update(format!(":{authzid}"));
        }
        hex::encode(session.finalize())
    }

    pub fn digest_of(&self, method: &str, secret: &str) -> String {
        let Self { nonce, nonce_count, cnonce, quality, uri, .. } = self;
        let request = hex::encode(Md5::digest(format!("{method}:{uri}")));
        hex::encode(Md5::digest(format!("{secret}:{nonce}:{nonce_count}:{cnonce}:{quality}:{request}")))
    }
}

/// Returns the bytes that are hashed for a text: ISO 8859-1 if it has no other characters, else UTF-8.
fn hashed(text: &str) -> Vec<u8> {
    text.chars()
        .map(|c| u8::try_from(u32::from(c)).ok())
        .collect::<Option<_>>()
        .unwrap_or_else(|| text.as_bytes().to_vec())
}

/// The comma-separated directives of a response, each `name=value` or `name="value"`.
struct Directives(Vec<(String, Vec<u8>)>);

impl Directives {
    fn parse(text: &[u8]) -> Option<Self> {
        let mut directives = Vec::new();
        let mut rest = text;
        loop {
            let skipped = rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b','));
            rest = &rest[skipped.count()..];
            if rest.is_empty() {
                return Some(Self(directives));
            }
            let end = rest.iter().position(|byte| *byte == b'=')?;
            let name = std::str::from_utf8(&rest[..end]).ok()?.trim().to_ascii_lowercase();
            let (value, after) = value(rest[end + 1..].trim_ascii_start())?;
            directives.push((name, value));
            rest = after;
        }
    }

    /// Returns a value, or `None` if it is missing or not a valid text. If there are several, the first one counts.
    fn text(&self, name: &str) -> Option<String> {
        let value = self.first(name)?;
        if self.first("charset").is_some_and(|charset| charset.eq_ignore_ascii_case(b"utf-8")) {
            String::from_utf8(value.to_vec()).ok()
        } else {
            Some(value.iter().copied().map(char::from).collect())
        }
    }

    fn first(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_slice())
    }
}

/// Splits a text into the directive value at its beginning and the rest.
fn value(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let Some(quoted) = text.strip_prefix(b"\"") else {
        let end = text.iter().position(|byte| *byte == b',').unwrap_or(text.len());
        return Some((text[..end].trim_ascii_end().to_vec(), &text[end..]));
    };
    let mut value = Vec::new();
    let mut bytes = quoted.iter().enumerate();
    loop {
        match bytes.next()? {
            (at, b'"') => return Some((value, &quoted[at + 1..])),
            (_, b'\\') => value.push(*bytes.next()?.1),
            (_, byte) => value.push(*byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 2831, section 4.
    #[test]
    fn digests_are_those_of_the_rfc() {
        let mut response = Response {
            user: "chris".to_owned(),
            realm: "elwood.innosoft.com".to_owned(),
            nonce: "OA6MG9tEQGm2hh".to_owned(),
            nonce_count: "00000001".to_owned(),
            cnonce: "OA6MHXh6VqTrRk".to_owned(),
            uri: "imap/elwood.innosoft.com".to_owned(),
            quality: "auth".to_owned(),
            authzid: None,
            digest: String::new(),
        };
        let secret = response.secret("secret");
        assert_eq!(response.digest_of("AUTHENTICATE", &secret), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(response.digest_of("", &secret), "ea40f60335c427b5527b84dbabcdfffd");
        response.authzid = Some("other".to_owned());
        assert_ne!(response.secret("secret"), secret);
    }
}
