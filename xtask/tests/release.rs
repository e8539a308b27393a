//! Packs a release, publishes it to a registry on this machine, and pulls it again.
//!
//! The programs are placeholders, because compiling them for two architectures would double the time of all tests.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use zke_e2e::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const LIMIT: Duration = Duration::from_secs(900);
/// The architectures, with their numbers in an ELF header.
const ARCHITECTURES: [(&str, u8); 2] = [("amd64", 62), ("arm64", 183)];

#[test]
#[ignore = "installs a registry and skopeo: cargo xtask test --only release"]
fn a_release_can_be_pushed_and_pulled_for_both_architectures() -> Result<()> {
    let (checkout, progress, folder) = (Checkout::find()?, Progress::default(), tempfile::tempdir()?);
    let folder = folder.path();
    let helm = upstream::helm(&checkout, &progress)?;
    let swapped = release(folder, [("amd64", 183), ("arm64", 62)]).unwrap_err();
    ensure!(format!("{swapped:#}").contains("is not a program for"), "{swapped:#}");
    release(folder, ARCHITECTURES)?;

    let (_registry, address) = crate::registry::start(folder, &[])?;
    // This registry has no TLS.
    let prelude = format!(
        "VERSION={VERSION} REGISTRY={address}/zkensemble
        helm() {{ '{}' \"$@\" --plain-http; }}
        skopeo() {{ command skopeo \"$@\" --src-tls-verify=false --dest-tls-verify=false --quiet; }}
        cd zkensemble-$VERSION",
        helm.display()
    );
    let shell = |script: &str| {
        Program::new("sh")
            .directory(folder)
            .args(["-ec", &format!("{prelude}\n{script}")])
            .within(LIMIT)
            .output()
    };
    shell("sha256sum --check SHA256SUMS; grep 'Upgrade notes' NOTES.md")?;
    let publish = || {
        Program::new(env!("CARGO_BIN_EXE_xtask"))
            .within(LIMIT)
            .args(["publish", "--plain-http", "--registry", &format!("{address}/zkensemble"), "--folder"])
            .arg(folder.join(format!("zkensemble-{VERSION}")))
    };
    let mistagged = publish().arg("--tag=v0.0.0").run().unwrap_err();
    ensure!(format!("{mistagged:#}").contains("differs from Cargo.toml"), "{mistagged:#}");
    publish().run()?;

    for chart in ["zke", "zke-operator"] {
        let show = |what: &str| {
            shell(&format!("helm show {what} oci://$REGISTRY/charts/{chart} --version $VERSION"))
        };
        ensure!(
            show("chart")?.contains("artifacthub.io/license") && show("readme")?.contains("helm "),
            "{chart}"
        );
    }
    for (architecture, processor) in [("amd64", "x86_64"), ("arm64", "aarch64")] {
        shell(&format!(
            "deb=$PWD/zkensemble_{VERSION}_{architecture}.deb rpm=$PWD/zkensemble-{VERSION}-1.{processor}.rpm
            archive=$PWD/zkensemble-{VERSION}-linux-{architecture}.tar.gz
            cd $(mktemp -d -p ..)
            query() {{ rpm --dbpath $PWD/db --query --package \"$@\" $rpm; }}
            test $(dpkg-deb --field $deb Architecture) = {architecture}; test $(query --qf %{{arch}}) = {processor}
            query --scripts | grep useradd; query --configfiles | grep /etc/zkd/zoo.cfg
            dpkg-deb --extract $deb deb; mkdir rpm; rpm2archive - <$rpm | tar -xzC rpm; tar -xf $archive
            diff -r deb rpm; diff -r deb/usr/bin zkensemble-{VERSION}/bin
            for program in zkd zke; do cmp deb/usr/bin/$program ../{architecture}/$program; done"
        ))?;
    }
    for (architecture, _) in ARCHITECTURES {
        for (program, has, lacks) in [("zkd", "openraft", "kube"), ("zke-operator", "kube", "openraft")] {
            let sbom = shell(&format!(
                "cd $(mktemp -d -p ..)
                skopeo copy --override-arch {architecture} docker://$REGISTRY/{program}:$VERSION docker-archive:image
                tar -xf image; grep -q '\"architecture\":\"{architecture}\"' *.json; tar -xf *.tar
                cmp usr/local/bin/{program} ../{architecture}/{program}
                test {program} != zkd || cmp usr/local/bin/zkServer.sh usr/local/bin/zkd
                cat usr/share/sbom/{program}.cdx.json"
            ))?;
            let sbom: Value = serde_json::from_str(&sbom)?;
            let lists = |name: &str| sbom["components"].to_string().contains(&format!("pkg:cargo/{name}@"));
            ensure!(lists(has) && lists("aws-lc-sys") && !lists(lacks) && !lists("proptest"), "{sbom:#}");
        }
        for (system, programs) in [("linux", ".."), ("darwin", "../macos")] {
            shell(&format!(
            "archive=zke-$VERSION-{system}-{architecture}.tar.gz
                tar -xOf $archive zke | cmp - {programs}/{architecture}/zke
                grep -A2 'os: {system}, arch: {architecture}' zke.yaml | grep -A1 /$archive | grep $(sha256sum $archive | cut -c-64)"
        ))?;
        }
    }
    Ok(())
}

/// A program that panics on its main thread or, with an argument, on another one.
const PROBE: &str = "#[inline(never)] fn failing_function() { panic!() }
    fn main() {
        if std::env::args().len() == 1 { failing_function() }
        std::thread::spawn(failing_function).join().ok();
    }";

#[test]
#[ignore = "installs rpmbuild: cargo xtask test --only release"]
fn the_packed_symbols_resolve_a_backtrace_of_a_stripped_program() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("probe.rs"), PROBE)?;
    let script = r#"cd "$FOLDER"; architecture=$(dpkg --print-architecture); mkdir $architecture symbols
        for program in zkd zke zke-operator; do cp probe $architecture/$program; done
        (cd "$OLDPWD"; "$XTASK" release --architecture $architecture --programs "$FOLDER" --output "$FOLDER")
        cmp probe $architecture/zkd
        grep symbols- zkensemble-*/SHA256SUMS
        tar -xf zkensemble-*/symbols-*-$architecture.tar.gz -C symbols
        dpkg-deb --extract zkensemble-*/*.deb deb
        export RUST_BACKTRACE=full
        for argument in '' thread; do
            deb/usr/bin/zkd $argument 2>backtrace || true
            test $(grep -c failing_function backtrace) = 0
            symbols/resolve.sh symbols/zkd.debug <backtrace | grep probe::failing_function
        done
        cp symbols/zkd.debug deb/usr/bin
        deb/usr/bin/zkd 2>&1 | grep 'probe.*::failing_function'"#;
    let rustc = Program::new("rustc").args(["-O", "-Ctarget-feature=+crt-static", "-Cstrip=debuginfo"]);
    rustc.arg(folder.path().join("probe.rs")).arg("--out-dir").arg(folder.path()).within(LIMIT).run()?;
    let shell = Program::new("sh").args(["-exc", script]).within(LIMIT);
    shell.env("FOLDER", folder.path()).env("XTASK", env!("CARGO_BIN_EXE_xtask")).run()
}

fn release(folder: &Path, machines: [(&str, u8); 2]) -> Result<()> {
    for (architecture, machine) in machines {
        fs::create_dir_all(folder.join(architecture))?;
        for program in ["zkd", "zke-operator", "zke"] {
            let header = [&b"\x7fELF"[..], &[0; 14], &[machine, 0], program.as_bytes()].concat();
            fs::write(folder.join(architecture).join(program), header)?;
        }
    }
    for (architecture, processor) in [("amd64", 7), ("arm64", 12)] {
        let folder = folder.join("macos").join(architecture);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("zke"), [0xcf, 0xfa, 0xed, 0xfe, processor, 0, 0, 1])?;
    }
    let xtask = Program::new(env!("CARGO_BIN_EXE_xtask")).within(LIMIT);
    let xtask = xtask.args(["release", "--macos"]).arg(folder.join("macos"));
    xtask.arg("--programs").arg(folder).arg("--output").arg(folder).run()
}
