//! Servers with a console, a super user and a SASL user, and nodes to look at. `testing/browser` uses this file too.

use std::net::TcpStream;
use std::path::PathBuf;
use std::{env, fs};

use zke_client::new_session;
use zke_kit::ensemble::Ensemble;
use zke_kit::ports::free_ports;
use zke_kit::server::{SERVE_LIMIT, zkd};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{Raw, auth, create};
use zke_wire::{Acl, Id, Request, perms};

/// The password of `super` is `secret`. Sessions last an hour, because the clients here send no pings. That also
/// makes the serving lease long enough for a busy machine.
const SETTINGS: &str = "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nmaxClientCnxns=0\n\
    minSessionTimeout=3600000\nmaxSessionTimeout=3600000\n\
    DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

pub struct Scene {
    pub servers: Ensemble,
    ports: Vec<u16>,
}

impl Scene {
    pub fn configure(count: usize, settings: &str) -> Scene {
        let program = env::var(zke_kit::build::ZKD_VARIABLE).ok();
        let program =
            program.as_deref().or(option_env!("CARGO_BIN_EXE_zkd")).expect("use cargo xtask console");
        let servers = Ensemble::configure(&zkd(program), count, SETTINGS, &env::temp_dir()).unwrap();
        let scene = Scene { servers, ports: free_ports(count).unwrap() };
        scene.set_sasl_password("first");
        let jaas = format!("java.security.auth.login.config={}", scene.jaas().display());
        for (server, port) in scene.servers.iter().zip(&scene.ports) {
            server
                .edit(|text| {
                    format!("{text}admin.serverPort=0\nzke.consolePort={port}\n{jaas}\n{settings}\n")
                })
                .unwrap();
        }
        scene
    }

    pub fn start(count: usize, settings: &str) -> Scene {
        let mut scene = Scene::configure(count, settings);
        scene.servers.start_all().unwrap();
        scene
    }

    /// Sets the password of the SASL user `kafka`.
    pub fn set_sasl_password(&self, password: &str) {
        let users = format!("Server {{ a.DigestLoginModule required user_kafka=\"{password}\"; }};");
        fs::write(self.jaas(), users).unwrap();
    }

    fn jaas(&self) -> PathBuf {
        self.servers[0].data().with_extension("jaas")
    }

    /// Waits until the console of a member listens, and returns its port.
    pub fn port(&self, member: usize) -> u16 {
        let port = self.ports[member];
        wait_until("the console", SERVE_LIMIT, || TcpStream::connect(("127.0.0.1", port)).is_ok()).unwrap();
        port
    }

    /// A client that has authenticated by digest with `user:password`.
    pub fn client(&self, member: usize, credentials: &str) -> Raw {
        let mut client = Raw::dial(self.servers[member].address);
        client.ask_session(&new_session(3_600_000));
        client.call(auth("digest", credentials)).unwrap();
        client
    }
}

/// Creates a node that only one identity may use.
pub fn protected(path: &str, data: &'static str, scheme: &str, id: &str) -> Request {
    let acl = vec![Acl { perms: perms::ALL, id: Id::new(scheme, id) }];
    Request::Create { path: path.to_owned(), data: Some(data.into()), acl, flags: 0, with_stat: false }
}

/// Creates a node with thousands of children, from `item-000000` on.
pub fn fill(client: &mut Raw, parent: &str, thousands: usize, flags: i32) {
    client.call(create(parent, "", 0)).unwrap();
    for thousand in 0..thousands {
        let ops = (0..1_000).map(|n| create(&format!("{parent}/item-{thousand:03}{n:03}"), "waiting", flags));
        client.call(Request::Multi { ops: ops.collect() }).unwrap();
    }
}
