//! A proxy before the quorum ports, which damages what ZooKeeper sends to zkd.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use anyhow::Result;

use crate::take_over::scene::Scene;

pub const MARK: &str = "planted";

#[derive(Clone, Copy)]
pub enum Damage {
    None,
    /// Once, flips a bit this many bytes after the start of [`MARK`].
    Flip(usize),
    DropAll,
}

/// Starts a scene that follows through proxies. Their threads end with the process.
pub fn following() -> Result<(Scene, impl Fn(Damage))> {
    let (mut scene, damage, mut hosts) = (Scene::with("")?, Arc::new(Mutex::new(Damage::None)), Vec::new());
    for (server, line) in scene.old.iter().zip(&scene.old.lines) {
        let (listener, damage) = (TcpListener::bind("127.0.0.1:0")?, damage.clone());
        let port: u16 = line.split(':').nth(1).unwrap().parse()?;
        hosts.push(format!("{}:{}", server.address, listener.local_addr()?.port()));
        thread::spawn(move || {
            for new in listener.incoming().flatten() {
                let damage = damage.clone();
                thread::spawn(move || {
                    TcpStream::connect(("127.0.0.1", port)).map(|old| forward(&old, &new, &damage))
                });
            }
        });
    }
    scene.follow(&format!("zke.follow={}", hosts.join(",")))?;
    scene.wait_for("phase", "Following")?;
    Ok((scene, move |next| *damage.lock().unwrap() = next))
}

fn forward(mut old: &TcpStream, mut new: &TcpStream, damage: &Mutex<Damage>) {
    thread::scope(|scope| {
        scope.spawn(move || (io::copy(&mut new, &mut old), old.shutdown(Shutdown::Both)));
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = old.read(&mut buffer) {
            let mut damage = damage.lock().unwrap();
            match (*damage, buffer[..length].windows(MARK.len()).position(|part| part == MARK.as_bytes())) {
                (Damage::DropAll, _) => continue,
                (Damage::Flip(offset), Some(start)) => {
                    buffer[start + offset] ^= 1;
                    *damage = Damage::None;
                }
                _ => {}
            }
            drop(damage);
            let _ = new.write_all(&buffer[..length]);
        }
        let _ = new.shutdown(Shutdown::Both);
    });
}
