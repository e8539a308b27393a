//! A server that runs as in its image: with variables, as another user than root, and with the volumes of a compose file.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};

/// Mounts the folder `$1/volume` at `$2` in the root `$1/root`, and starts the server there at the port `$3`.
const CONTAINER: &str = r#"cd "$1/root"; mkdir -p bitnami/zookeeper var/lib/zookeeper/data proc dev usr; mkdir -p -m 777 data
    mount --bind ../volume ".$2"; mount --bind /usr usr; mount --rbind /dev dev; mount --rbind /proc proc
    for name in lib lib64; do ln -sfn usr/$name $name; done; cp ../zkd zkd
    export ZOO_DATA_DIR=/data ZOO_PORT_NUMBER=$3 ZOO_ENABLE_ADMIN_SERVER=no ZKD_CLIENT_PORT_ADDRESS=127.0.0.1
    exec chroot . setpriv --reuid=10001 --regid=10001 --clear-groups --pdeathsig=KILL /zkd"#;

fn host() -> TempDir {
    let dir = TempDir::new().unwrap();
    fs::copy(zkd_or(env!("CARGO_BIN_EXE_zkd")), dir.path().join("zkd")).unwrap();
    for folder in ["root", "volume"] {
        fs::create_dir(dir.path().join(folder)).unwrap();
        fs::set_permissions(dir.path().join(folder), Permissions::from_mode(0o755)).unwrap();
    }
    dir
}

fn container(host: &TempDir, mount: &str) -> Server {
    let mut server = Server::alone(Vec::new(), &host.path().join("unused"), "").unwrap();
    let (dir, port) = (host.path().to_str().unwrap(), server.address.port().to_string());
    server.command =
        ["unshare", "--mount", "sh", "-ec", CONTAINER, "sh", dir, mount, &port].map(str::to_owned).into();
    server
}

#[test]
#[ignore = "needs root: cargo xtask test --only disks"]
fn the_volume_of_another_image_keeps_the_data_unless_the_own_volume_has_some() {
    for mount in ["/bitnami/zookeeper", "/bitnami", "/var/lib/zookeeper/data"] {
        let host = host();
        fs::set_permissions(host.path().join("volume"), Permissions::from_mode(0o777)).unwrap();
        let has = |mount: &str, path: &str| {
            let mut server = container(&host, mount);
            server.start().unwrap();
            let exists = Raw::connect(server.address).0.call(raw::create(path, "", 0)).is_err();
            server.shut_down().unwrap();
            exists
        };
        assert!(!has(mount, "/new"));
        // `docker compose down` abandons the anonymous volume.
        fs::remove_dir_all(host.path().join("root/data")).unwrap();
        assert!(has(mount, "/new"), "{mount}");

        fs::create_dir(host.path().join("root/elsewhere")).unwrap();
        assert!(!has("/elsewhere", "/earlier"));
        assert!(has(mount, "/earlier"), "{mount}");
    }
}

#[test]
#[ignore = "needs root: cargo xtask test --only disks"]
fn the_command_in_the_refusal_makes_a_directory_writable() {
    let host = host();
    let mut server = container(&host, "/data");
    server.launch().unwrap();
    assert!(!server.wait_end().unwrap().success());
    let log = server.log();
    let command = log.split('`').nth(1).unwrap_or_else(|| panic!("{log}"));
    let command = command.replace("sudo ", "").replace("/data", host.path().join("volume").to_str().unwrap());
    assert!(Command::new("sh").args(["-ec", &command]).status().unwrap().success());
    server.start().unwrap();
}
