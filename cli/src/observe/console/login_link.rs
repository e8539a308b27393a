//! A local address that logs the browser in with the credentials of the command line.
//!
//! Other users of this machine can connect to the forwarded port too. So the address is random and works once, and the
//! browser gets only the cookie.

use std::cell::Cell;
use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub struct LoginLink {
    /// The end of the address. The console ignores it.
    pub query: String,
    request: Cell<Option<String>>,
}

impl LoginLink {
    pub fn new(port: u16, scheme: &str, user: &str, password: &str) -> Self {
        let [user, password] =
            [user, password].map(|text| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>());
        let form = format!("scheme={scheme}&user={user}&password={password}");
        let request = format!(
            "POST /console/login HTTP/1.0\r\nHost: 127.0.0.1:{port}\r\nContent-Length: {}\r\n\r\n{form}",
            form.len()
        );
        Self { query: format!("?login={:032x}", rand::random::<u128>()), request: Cell::new(Some(request)) }
    }

    /// Sends the login to the member, if the browser's first request is for this link. Returns whether it did.
    pub async fn redeem(
        &self,
        browser: &TcpStream,
        member: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<bool> {
        let expected = format!("GET /console{} ", self.query);
        let mut first = vec![0; expected.len()];
        browser.peek(&mut first).await?;
        let Some(request) = (first == expected.as_bytes()).then(|| self.request.take()).flatten() else {
            return Ok(false);
        };
        member.write_all(request.as_bytes()).await.map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_first_request_for_the_link_logs_in() -> io::Result<()> {
        let (listener, link) =
            (TcpListener::bind("127.0.0.1:0").await?, LoginLink::new(1, "digest", "a", "&"));
        for (query, logs_in) in [("", false), (&link.query, true), (&link.query, false)] {
            let (mut browser, mut member) = (TcpStream::connect(listener.local_addr()?).await?, Vec::new());
            browser.write_all(format!("GET /console{query} HTTP/1.1\r\n\r\n").as_bytes()).await?;
            assert_eq!(link.redeem(&listener.accept().await?.0, &mut member).await?, logs_in);
            assert_eq!(member.ends_with(b"user=%61&password=%26"), logs_in);
        }
        Ok(())
    }
}
