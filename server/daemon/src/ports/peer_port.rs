//! The port on which this server listens for the other members.
//!
//! This server's own name may appear in DNS only after the start, as in every StatefulSet. Its address exists only when
//! the network is up. So the server retries as configured by `electionPortBindRetry`.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Context;
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::config::{BindRetry, Listen};
use crate::sockets;

/// Interval between attempts to open the port, as in ZooKeeper.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Opens the port, and tries again for as long as `retry` allows.
pub(crate) async fn bind(listen: &Listen, retry: BindRetry) -> anyhow::Result<TcpListener> {
    let mut failures = 0;
    loop {
        let error = match sockets::bind(listen).await {
            Ok(bound) => {
                if is_hidden(listen, bound.local_addr()?.ip()) {
                    tracing::warn!(
                        "other machines cannot reach {listen}, because this name has a loopback address here: correct \
                         /etc/hosts, or write quorumListenOnAllIPs=true"
                    );
                }
                return Ok(bound);
            }
            Err(error) => error,
        };
        failures += 1;
        if !should_retry(retry, failures, may_appear(&error)) {
            return Err(error).with_context(|| format!("cannot listen for members on {listen}: check that no other server has the same myid or port"));
        }
        if failures == 1 {
            tracing::warn!(
                %error,
                "cannot listen for members on {listen} yet: trying again every second. Check that myid names the line \
                 of this machine. If it does not have this address, but others reach it there, write quorumListenOnAllIPs=true"
            );
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Returns whether a name for other servers resolves to loopback. Debian maps the machine's name to 127.0.1.1.
fn is_hidden(listen: &Listen, bound: IpAddr) -> bool {
    bound.is_loopback() && listen.host.as_ref().is_some_and(|host| !host.is_loopback())
}

fn should_retry(retry: BindRetry, failures: u32, may_appear: bool) -> bool {
    match retry {
        BindRetry::UntilThere => may_appear,
        BindRetry::Always => true,
        BindRetry::Times(times) => failures < times.get(),
    }
}

/// Returns whether the name or the address is missing and may appear later. The resolver's error for an unknown name
/// has no OS error code.
fn may_appear(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error().is_none()
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::config::Host;

    #[test]
    fn binding_is_retried_as_often_as_configured() {
        let times = BindRetry::Times(NonZeroU32::new(3).unwrap());
        for (retry, failures, may_appear, again) in [
            (BindRetry::UntilThere, 1_000, true, true),
            (BindRetry::UntilThere, 1, false, false),
            (BindRetry::Always, 1_000, false, true),
            (times, 2, false, true),
            (times, 3, true, false),
        ] {
            assert_eq!(should_retry(retry, failures, may_appear), again, "{retry:?} {failures} {may_appear}");
        }
    }

    #[test]
    fn only_a_non_localhost_name_that_resolves_to_loopback_counts_as_hidden() {
        let hidden = |host, ip: [u8; 4]| is_hidden(&Listen { host: Host::parse(host), port: 1 }, ip.into());
        assert!(hidden("zk-1", [127, 0, 1, 1]));
        assert!(!hidden("zk-1", [10, 0, 0, 1]) && !hidden("localhost", [127, 0, 0, 1]));
    }

    #[tokio::test]
    async fn a_missing_name_or_address_is_a_temporary_bind_error_and_a_used_port_is_not() {
        let listen = |host: &str, port| Listen { host: Host::parse(host), port };
        let taken = sockets::bind_address(([127, 0, 0, 1], 0).into()).unwrap();
        let port = taken.local_addr().unwrap().port();
        for (listen, expected) in [
            (listen("no-such-name.invalid", 2888), true),
            // This address is reserved for documentation, so no machine has it.
            (listen("192.0.2.1", 2888), true),
            (listen("127.0.0.1", port), false),
        ] {
            let error = sockets::bind(&listen).await.unwrap_err();
            assert_eq!(may_appear(&error), expected, "{listen}: {error}");
        }
    }
}
