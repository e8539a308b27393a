//! `keeperExtensions=true` on existing data.

use zke_kit::server::{self, Server};
use zke_test_client::raw::{self, Raw};

#[test]
fn the_setting_is_refused_while_the_znode_keeper_exists() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let mut server = Server::alone(server::zkd(env!("CARGO_BIN_EXE_zkd")), &folder.path().join("data"), "")?;
    let launch_after = |server: &mut Server, request| {
        server.start()?;
        Raw::connect(server.address).0.call(request)?;
        server.shut_down()?;
        server.launch_in(&[("ZKD_KEEPER_EXTENSIONS", "true")])
    };
    launch_after(&mut server, raw::create("/keeper", "mine", 0))?;
    assert!(!server.wait_end()?.success());
    server.wait_logged("the znode /keeper exists", 1)?;
    launch_after(&mut server, raw::delete("/keeper"))?;
    server.wait_serving()?;
    assert_eq!(Raw::connect(server.address).0.call(raw::create("/a", "", 0)), raw::created("/a"));
    server.shut_down()
}
