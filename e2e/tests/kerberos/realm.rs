//! MIT's KDC on loopback, with all its files in one folder.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;
use zke_e2e::packages::install_without_services;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::python::Python;
use zke_kit::wait::wait_for;

pub const SERVICE: &str = "zookeeper/127.0.0.1";
pub const LIMIT: Duration = Duration::from_secs(180);
const NEEDS: [(&str, &str); 3] =
    [("krb5kdc", "krb5-kdc"), ("kadmin.local", "krb5-admin-server"), ("kinit", "krb5-user")];

pub struct Realm {
    _kdc: Option<Running>,
    folder: TempDir,
    python: Python,
}

impl Realm {
    /// Starts the realm ZK.TEST, and logs in as kafka/h1.
    pub fn start() -> Result<Self> {
        install_without_services(&NEEDS, &Progress::default())?;
        let python = Python::with(
            "kerberos",
            &["kazoo==2.11.0", "pure-sasl==0.6.2", "kerberos==1.3.1"],
            &Progress::default(),
        )?;
        let mut realm = Self { _kdc: None, folder: TempDir::new()?, python };
        let (address, database) = (format!("127.0.0.1:{}", free_ports(1)?[0]), realm.file("database"));
        realm.write("krb5.conf", &format!(
            "[libdefaults]\ndefault_realm = ZK.TEST\ndns_lookup_kdc = false\ndns_lookup_realm = false\nrdns = false\n\
             dns_canonicalize_hostname = false\n[realms]\nZK.TEST = {{\nkdc = {address}\nkdc_listen = {address}\n\
             kdc_tcp_listen = {address}\ndatabase_name = {database}\nkey_stash_file = {database}.key\n}}\n"
        ))?;
        realm.program("kdb5_util").args(["create", "-s", "-P", "master"]).run()?;
        for (principal, keytab) in
            [(SERVICE, "server.keytab"), ("kafka/h1", "client.keytab"), ("anna", "client.keytab")]
        {
            realm.add(principal, keytab)?;
        }
        realm._kdc = Some(Running(realm.program("krb5kdc").arg("-n").spawn(realm.file("kdc.log").as_ref())?));
        wait_for("the KDC", LIMIT, || realm.log_in("1h").map(Some))?;
        Ok(realm)
    }

    pub fn add(&self, principal: &str, keytab: &str) -> Result<()> {
        self.program("kadmin.local").args(["addprinc", "-randkey", principal]).run()?;
        self.new_key(principal, keytab)
    }

    /// Gives the principal its next key version, and appends that to a keytab.
    pub fn new_key(&self, principal: &str, keytab: &str) -> Result<()> {
        self.program("kadmin.local").args(["ktadd", "-k", keytab, principal]).run()
    }

    /// Replaces all cached tickets.
    pub fn log_in(&self, lifetime: &str) -> Result<()> {
        self.program("kinit").args(["-l", lifetime, "-kt", "client.keytab", "kafka/h1"]).run()
    }

    /// Runs `client.py`.
    pub fn client(&self, arguments: &[&str]) -> Result<String> {
        let script = Checkout::find()?.path("e2e/tests/kerberos/client.py");
        Ok(self
            .program(&self.python.program().to_string_lossy())
            .arg(script)
            .args(arguments)
            .output()?
            .trim()
            .to_owned())
    }

    /// Returns a Java program that logs in to ZooKeeper as this principal.
    pub fn java(&self, java: &Java, class: &str, principal: &str) -> Result<Program> {
        let options = self.options("Client", principal, "")?;
        Ok(self
            .program("java")
            .args(options)
            .arg(format!("-Dzookeeper.server.principal={SERVICE}"))
            .args(&java.command(class)[1..]))
    }

    /// Adds the options for Kerberos to the command of zkd or ZooKeeper. `modules` are further ones for the JAAS file.
    pub fn server(&self, command: &[String], modules: &str) -> Result<Vec<String>> {
        let replays = ["env".to_owned(), format!("KRB5RCACHEDIR={}", self.file(""))];
        Ok([&replays, &command[..1], &self.options("Server", SERVICE, modules)?, &command[1..]].concat())
    }

    pub fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        fs::write(self.file(name), text)?;
        Ok(self.file(name))
    }

    fn options(&self, section: &str, principal: &str, modules: &str) -> Result<[String; 2]> {
        let keytab = self.file(&format!("{}.keytab", section.to_lowercase()));
        let jaas = self.write(
            section,
            &format!(
                r#"{section} {{ com.sun.security.auth.module.Krb5LoginModule required
            useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}@ZK.TEST"; {modules} }};"#
            ),
        )?;
        Ok([
            format!("-Djava.security.auth.login.config={jaas}"),
            format!("-Djava.security.krb5.conf={}", self.file("krb5.conf")),
        ])
    }

    fn program(&self, name: &str) -> Program {
        let program = Program::from(attached()).arg(name).directory(self.folder.path()).within(LIMIT);
        [("KRB5_CONFIG", "krb5.conf"), ("KRB5_KDC_PROFILE", "krb5.conf"), ("KRB5CCNAME", "tickets")]
            .into_iter()
            .fold(program, |program, (name, file)| program.env(name, self.file(file)))
    }
}
