//! Refuses requests from other hosts and from other websites, and restricts what a browser does with the answers.
//!
//! The port is plain HTTP, so only connections from this host are answered. A
//! website in the user's browser can open such a connection too. Its requests are recognised by `Host` (DNS rebinding),
//! `Origin` and `Sec-Fetch-Site`, which a script cannot set.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::extract::{ConnectInfo, Request};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

const OTHER_HOST: &str = "The console answers only direct connections from its own host or pod. Use `kubectl zke console`, \
                          or a tunnel such as `ssh -L 12180:localhost:12180 HOST`.\n";
const OTHER_NAME: &str = "The console answers only under the names localhost, 127.0.0.1 and [::1]. Use one of them in the \
                          address.\n";
const OTHER_SITE: &str =
    "The console refuses requests from other websites. Type its address into the browser.\n";

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    // With no-referrer, the console's own forms would have `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub async fn guard(ConnectInfo(peer): ConnectInfo<SocketAddr>, request: Request, next: Next) -> Response {
    let mut response = match judge(peer.ip(), request.method(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Returns the `Host` of a request, if it is valid.
pub fn host(headers: &HeaderMap) -> Option<Authority> {
    Authority::try_from(headers.get("host")?.as_bytes()).ok().filter(|host| !host.as_str().contains('@'))
}

/// Returns whether a GET request comes directly from loopback, and not from a script of another website.
pub fn is_local_request(peer: IpAddr, headers: &HeaderMap) -> bool {
    judge(peer, &Method::GET, headers).is_ok()
}

fn judge(peer: IpAddr, method: &Method, headers: &HeaderMap) -> Result<(), &'static str> {
    // Not all of 127.0.0.0/8: the sidecar of Istio forwards the connections of other pods from 127.0.0.6.
    let peer = peer.to_canonical();
    let is_here = peer == Ipv4Addr::LOCALHOST || peer == Ipv6Addr::LOCALHOST;
    if !is_here {
        return Err(OTHER_HOST);
    }
    let host = host(headers).filter(|host| is_loopback(host.host())).ok_or(OTHER_NAME)?;
    let origin = format!("http://{host}");
    let is_foreign =
        headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    // A link in a runbook may lead here. The website with the link cannot read the page.
    let is_link = method == Method::GET && headers.get("sec-fetch-dest").is_some_and(|to| to == "document");
    if headers.get_all("origin").iter().any(|other| *other != origin) || is_foreign && !is_link {
        return Err(OTHER_SITE);
    }
    Ok(())
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(peer: &str, method: Method, more: &[(&'static str, &'static str)]) -> Result<(), &'static str> {
        let mut headers = HeaderMap::new();
        for (name, value) in [("host", "localhost:9000")].iter().chain(more) {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        judge(peer.parse().unwrap(), &method, &headers)
    }

    #[test]
    fn requests_from_other_hosts_are_refused() {
        for peer in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(ask(peer, Method::GET, &[]), Ok(()), "{peer}");
        }
        for peer in ["10.0.0.2", "127.0.0.6", "::6", "::ffff:10.0.0.2"] {
            assert_eq!(ask(peer, Method::GET, &[]), Err(OTHER_HOST), "{peer}");
        }
    }

    #[test]
    fn only_loopback_names_are_accepted_in_the_host_header() {
        for host in ["localhost", "LOCALHOST:1", "127.0.0.1:8080", "[::1]:8080"] {
            assert_eq!(ask("::1", Method::GET, &[("host", host)]), Ok(()), "{host}");
        }
        for host in ["", "a.test", "localhost.a.test", "127.0.0.1.a.test", "a@localhost", "0.0.0.0:8080"] {
            assert_eq!(ask("::1", Method::GET, &[("host", host)]), Err(OTHER_NAME), "{host}");
        }
    }

    #[test]
    fn cross_site_requests_are_refused_except_links_to_a_page() {
        assert_eq!(ask("::1", Method::POST, &[("origin", "http://localhost:9000")]), Ok(()));
        for origin in ["null", "http://a.test", "http://localhost:9001", "https://localhost:9000"] {
            assert_eq!(ask("::1", Method::GET, &[("origin", origin)]), Err(OTHER_SITE), "{origin}");
        }
        let from =
            |method, to| ask("::1", method, &[("sec-fetch-site", "same-site"), ("sec-fetch-dest", to)]);
        assert_eq!(from(Method::GET, "document"), Ok(()));
        assert_eq!(from(Method::GET, "script"), Err(OTHER_SITE));
        assert_eq!(from(Method::POST, "document"), Err(OTHER_SITE));
    }
}
