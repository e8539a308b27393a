//! The console in Chromium. `cargo xtask console` builds zkd and runs one of these tests.

mod browser;
mod pictures;
#[path = "../../../../server/zkd/tests/console/scene.rs"]
mod scene;
mod tour;

fn url(scene: &scene::Scene, member: usize) -> String {
    format!("http://localhost:{}/console", scene.port(member))
}
