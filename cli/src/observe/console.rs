//! `console`: forwards a local port to the console of a member, and opens the browser.

mod login_link;

use std::env;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use clap::Args;
use futures::{StreamExt as _, stream};
use serde_json::json;
use tokio::io::{self, AsyncWriteExt as _, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use zke_admin::insight::CONSOLE_PORT;

use self::login_link::LoginLink;
use crate::common_args::EnsembleName;
use crate::exit::{Exit, sentence};
use crate::output::{self, Format};
use crate::reach::member::Route;
use crate::reach::{HTTP_PORT, Target, leads};

/// Maximum number of forwarded connections. A browser opens six to one host.
const CONNECTIONS_MAX: usize = 64;

#[derive(Args)]
pub struct Console {
    #[command(flatten)]
    pub named: EnsembleName,
    /// The member whose console to open [default: the leader]
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// The local port [default: a free one]. Outside Kubernetes: the console's port [default: as the member reports it]
    #[arg(long)]
    port: Option<u16>,
    /// Only print the address
    #[arg(long)]
    no_browser: bool,
}

pub async fn run(target: &Target<'_>, asked: &Console, format: Format) -> Result<()> {
    let mut members = target.reachable().await?;
    members.retain(|(_, summary)| asked.member.as_ref().is_none_or(|name| *name == summary.name));
    members.retain(|(member, _)| !member.is_zookeeper_pod());
    let best =
        members.iter().max_by_key(|(member, summary)| (member.has_socket(), leads(summary), summary.serving));
    let (member, summary) =
        best.ok_or_else(|| Exit::NotFound.because("no zkd answers, or none with this name: see zke status"))?;
    // For 0.6.0: its console is on the HTTP port.
    let usual = if summary.version.trim_start_matches("3.9.5-zkd-").starts_with("0.6.") {
        HTTP_PORT
    } else {
        CONSOLE_PORT
    };
    let console_port = summary.console_port.unwrap_or(usual);
    let Route::Pod(cluster, _) = &member.route else {
        let port = asked.port.unwrap_or(console_port);
        let host = member.name.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        if member.has_socket() || host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        {
            return asked.open(url(port), format);
        }
        return Err(Exit::Usage.because(format!(
            "the console answers only on its own machine: run ssh -L {port}:localhost:{port} {host}, and open {}", url(port)
        )));
    };
    if target.deployment.managed().is_some_and(|managed| managed.object["spec"]["server"]["console"] == "Off")
    {
        return Err(Exit::Conflict.because("the console is off: set spec.server.console to Read"));
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, asked.port.unwrap_or(0))).await;
    let listener = listener.context("cannot listen: choose another --port")?;
    let (port, login) = (listener.local_addr()?.port(), &target.place.login);
    let user = login.user(target.deployment.managed()).await;
    let user = user.inspect_err(|error| output::warn(&format!("log in on the page: {}", sentence(error))));
    let scheme = if login.sasl { "sasl" } else { "digest" };
    let link = user.ok().flatten().map(|(name, password)| LoginLink::new(port, scheme, &name, &password));
    asked.open(url(port) + link.as_ref().map_or("", |link| &link.query), format)?;
    output::note(&format!("forwarding to {}; press Ctrl-C to stop", member.name));
    // Each connection is forwarded separately, so the address still works after the pod has restarted.
    let accepted = stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    let forward = accepted.for_each_concurrent(CONNECTIONS_MAX, async |(browser, _)| {
        match cluster.forward(&member.name, console_port).await {
            // A browser may close its connection at any time.
            Ok(pod) => drop(carry(browser, pod, link.as_ref()).await),
            Err(error) => {
                output::note(&format!("warning: cannot reach {}: {}", member.name, sentence(&error)))
            }
        }
    });
    forward.await;
    Err(Exit::Failed.because("cannot accept further connections on the local port"))
}

async fn carry(mut browser: TcpStream, mut pod: DuplexStream, link: Option<&LoginLink>) -> io::Result<()> {
    if let Some(link) = link
        && link.redeem(&browser, &mut pod).await?
    {
        io::copy(&mut pod, &mut browser).await?;
        browser.shutdown().await?;
        // Closing a socket with an unread request could discard the answer.
        return io::copy(&mut browser, &mut io::sink()).await.map(drop);
    }
    io::copy_bidirectional(&mut browser, &mut pod).await.map(drop)
}

impl Console {
    fn open(&self, url: String, format: Format) -> Result<()> {
        format.print_next(&json!({"url": url}), || format!("{url}\n"))?;
        let usual = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
        let mut browser = Command::new(env::var_os("BROWSER").unwrap_or(usual.into()));
        browser.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        if !self.no_browser && browser.spawn().is_err() {
            output::note("cannot start a browser: open this address yourself");
        }
        Ok(())
    }
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}/console")
}
