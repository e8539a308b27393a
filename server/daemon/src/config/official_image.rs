//! The environment variables of the official `zookeeper` image, such as `ZOO_MY_ID` and `ZOO_SERVERS`.
//!
//! The variables apply only if the command line names neither a file nor a directory. As in that image, existing files
//! `zoo.cfg` and `myid` have priority. No file is written, so a changed variable takes effect at the next start.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use super::image_volumes::{self, DATA_VOLUME, LOG_VOLUME, OTHER_IMAGES, log_is_in};
use super::other_images::{self, CONFLUENT_SERVERS, KAFKA_OPTS, OtherImages, SERVER_IDS};
use super::secrecy::KeyFilter;
use super::server_lists::{self, List};
use super::settings::{Origin, Setting, Settings};
use super::zoo_cfg::{self, Trusted};
use super::{Config, ConfigError, old_files, read_dynamic_file, read_myid_or, read_text, start_scripts};

/// Each variable with its key, and with the image's default if it differs from that of zkd.
const KEYS: [(&str, &str, Option<&str>); 11] = [
    ("ZOO_DATA_DIR", "dataDir", Some(DATA_VOLUME)),
    ("ZOO_DATA_LOG_DIR", "dataLogDir", None),
    ("ZOO_TICK_TIME", "tickTime", Some("2000")),
    ("ZOO_INIT_LIMIT", "initLimit", Some("5")),
    // With the image's default of 2, a stall of four seconds would disconnect clients.
    ("ZOO_SYNC_LIMIT", "syncLimit", None),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns", None),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled", None),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer", None),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval", None),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount", None),
    ("ZOO_4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist", None),
];
/// Variables with lines of `zoo.cfg`, separated by spaces.
const LINES: [&str; 2] = ["ZOO_SERVERS", "ZOO_CFG_EXTRA"];
/// Variables with options of a JVM. Only `-D` has an effect.
const JVM_FLAGS: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];
const OTHERS: [&str; 3] = ["ZOO_CONF_DIR", "ZOO_MY_ID", "ZOO_PORT"];

/// The environment, without empty variables.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Returns `None` if no variable of the image is set.
    pub fn of(environment: impl Iterator<Item = (String, String)>) -> Option<Self> {
        let set: BTreeMap<_, _> = environment.filter(|(_, value)| !value.trim().is_empty()).collect();
        set.keys().any(|name| is_known(name)).then_some(Self(set))
    }

    pub fn config(&self, settings: &mut Settings) -> Result<Config, ConfigError> {
        old_files::refuse_values_in_files(&self.0)?;
        let (mut others, before) = (OtherImages::of(&self.0, is_known), settings.clone());
        // An invalid value in a variable of another image does not stop the start. Each round ignores one more of them.
        loop {
            match self.config_with(&others, settings) {
                Err(error) if others.ignore_cause(&error) => settings.clone_from(&before),
                outcome => return outcome,
            }
        }
    }

    fn config_with(&self, others: &OtherImages, settings: &mut Settings) -> Result<Config, ConfigError> {
        for name in JVM_FLAGS {
            for property in self.words(name).filter_map(|flag| flag.strip_prefix("-D")) {
                let (key, value) = property.split_once('=').unwrap_or((property, ""));
                let (key, value) = KeyFilter::default().pass(key, value);
                settings.add_property(&key, &value, Origin::Variable { name: name.to_owned() });
            }
        }
        let file = Path::new(self.get("ZOO_CONF_DIR").unwrap_or("/conf")).join("zoo.cfg");
        let has_file = match read_text(&file) {
            Err(ConfigError::Read { source, .. }) if source.kind() == ErrorKind::NotFound => {
                self.add_to(settings)?;
                false
            }
            text => text.map(|text| settings.add_file(&file, &text)).map(|()| true)?,
        };
        read_dynamic_file(settings)?;
        settings.add_environment(self.0.clone().into_iter());
        if has_file {
            others.beside_file(&file).add_to(settings);
            for name in ["ZOO_SERVERS", CONFLUENT_SERVERS].into_iter().filter(|name| self.get(name).is_some())
            {
                let origin = Origin::Variable { name: name.to_owned() };
                settings.add_warning(&origin, &format!("it has no effect: {} exists", file.display()));
            }
        } else {
            self.add_port(settings);
            others.add_to(settings);
            self.add_defaults(others, settings);
        }
        others.refuse_lost_security(settings)?;
        let place = "the variable SERVER_JVMFLAGS";
        old_files::refuse_unread_files(settings, &self.0, &file, place)?;
        start_scripts::refuse_lost_options(settings, &file, place)?;
        let mut unread = self.0.clone();
        for name in JVM_FLAGS {
            let files: Vec<_> =
                self.words(name).filter(|word| start_scripts::file_of_options(word).is_some()).collect();
            unread.insert(name.to_owned(), files.join(" "));
        }
        let options: Vec<_> = self.words(KAFKA_OPTS).filter(|word| !other_images::is_applied(word)).collect();
        unread.insert(KAFKA_OPTS.to_owned(), options.join(" "));
        start_scripts::check_variables(settings, &unread, Some(place))?;
        // Do not trust private networks if the user has enabled authentication between servers.
        let wants_sasl =
            settings.peek("quorum.auth.enableSasl").is_some_and(|asked| asked.eq_ignore_ascii_case("true"));
        let trusted = if wants_sasl { Trusted::Loopback } else { Trusted::PrivateNetworks };
        let myid = |data_dir: &Path| read_myid_or(data_dir, Some(self.default_id()));
        let config = zoo_cfg::config(settings, &file, None, trusted, myid)?;
        let resolve = |(data, log)| (config.data_dir.join(data), config.data_dir.join(log));
        Ok(Config { dirs_of_other_images: OTHER_IMAGES.map(resolve).into(), ..config })
    }

    /// The number of this server if it has no file `myid`.
    pub fn default_id(&self) -> &str {
        ["ZOO_MY_ID"].into_iter().chain(SERVER_IDS).find_map(|name| self.get(name)).unwrap_or("1")
    }

    /// Adds the settings that the image would write into `zoo.cfg`, without its defaults.
    fn add_to(&self, settings: &mut Settings) -> Result<(), ConfigError> {
        for (name, key, _) in KEYS {
            if let Some(value) = self.get(name) {
                settings.add_line(name, &format!("{key}={value}"));
            }
        }
        self.add_servers(settings)?;
        settings.add_lines("ZOO_CFG_EXTRA", self.words("ZOO_CFG_EXTRA"));
        Ok(())
    }

    fn add_servers(&self, settings: &mut Settings) -> Result<(), ConfigError> {
        let origin = |name: &str| Origin::Variable { name: name.to_owned() };
        let name = if self.get("ZOO_SERVERS").is_some() { "ZOO_SERVERS" } else { CONFLUENT_SERVERS };
        if self.get(CONFLUENT_SERVERS).is_some_and(|list| Some(list) != self.get(name)) {
            settings.add_warning(&origin(CONFLUENT_SERVERS), "it has no effect: ZOO_SERVERS is set");
        }
        let value = Vec::from_iter(self.words(name)).join(" ");
        let list = Setting { key: name.to_owned(), value, origin: origin(name) };
        match server_lists::read(&list.value).map_err(|problem| list.refused(problem))? {
            // A single server runs alone. Only the official variable can give it a line, and with that a port.
            List::One => {
                let (lines, hosts): (Vec<_>, Vec<_>) =
                    self.words("ZOO_SERVERS").partition(|word| word.contains('='));
                if !hosts.is_empty() {
                    settings.add_warning(
                        &list.origin,
                        "it has no effect: with one entry, this server runs alone",
                    );
                }
                settings.add_lines("ZOO_SERVERS", lines);
            }
            List::Several { settings: others, .. } if name == CONFLUENT_SERVERS && !others.is_empty() => {
                return Err(list.refused("it may list only servers: write other settings into ZOO_CFG_EXTRA"));
            }
            List::Several { servers, settings: others } => {
                if let Some(key) = server_lists::repeated_key(&servers) {
                    let text = format!(
                        "it has {key} twice, and only the last one counts: give each server its own id"
                    );
                    settings.add_warning(&list.origin, &text);
                }
                settings.add_lines(name, servers.iter().map(String::as_str).chain(others));
            }
        }
        Ok(())
    }

    fn add_port(&self, settings: &mut Settings) {
        // For a Service named zoo, Kubernetes sets this variable to a URL.
        if let Some(port) = self.get("ZOO_PORT").filter(|port| !port.contains("://") && !has_port(settings)) {
            settings.add_line("ZOO_PORT", &format!("clientPort={port}"));
        }
    }

    /// Adds the image's values for the keys that nothing has set.
    fn add_defaults(&self, others: &OtherImages, settings: &mut Settings) {
        for (name, key, default) in KEYS {
            if let Some(value) = default.filter(|_| settings.get(key).is_none()) {
                settings.add_line(name, &format!("{key}={value}"));
            }
        }
        use_mounted_volume(settings);
        let data_dir = Path::new(settings.peek("dataDir").unwrap_or_default());
        if settings.peek("dataLogDir").is_none() && log_is_in(Path::new(LOG_VOLUME), data_dir) {
            settings.add_line("ZOO_DATA_LOG_DIR", &format!("dataLogDir={LOG_VOLUME}"));
        }
        // Confluent's image has no port for plain text beside that for TLS, unless a variable names one.
        if !has_port(settings) && !others.has_secure_port() {
            settings.add_line("ZOO_PORT", "clientPort=2181");
        }
        if settings.prefixed("server.").next().is_none()
            && settings.peek("standaloneEnabled").is_some_and(|on| on.eq_ignore_ascii_case("false"))
        {
            settings.add_line("ZOO_SERVERS", "server.1=localhost:2888:3888");
        }
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name).unwrap_or_default().split_whitespace()
    }
}

/// Whether the settings name a port for clients. The image's default `server.1` line has one, but lines for ZooKeeper
/// 3.4 have none.
fn has_port(settings: &Settings) -> bool {
    let has_servers = settings.prefixed("server.").next().is_some();
    settings.prefixed("server.").any(|line| line.value.contains(';'))
        || settings.peek("clientPort").is_some()
        || has_servers && settings.peek("secureClientPort").is_some()
}

/// Moves the default `dataDir` to a volume that is mounted for another image, unless it has data already.
fn use_mounted_volume(settings: &mut Settings) {
    let Some(data_dir) = settings.get("dataDir").filter(|setting| setting.value == DATA_VOLUME).cloned()
    else {
        return;
    };
    let Some(mounted) = image_volumes::mounted_data_dir() else { return };
    if image_volumes::is_in_use(Path::new(DATA_VOLUME)) {
        let text = format!(
            "the data is here, and not in {}. Unless {DATA_VOLUME} is a named volume, docker compose down loses it: \
             stop the server, and move the files there",
            mounted.display()
        );
        settings.warn(&data_dir, &text);
    } else {
        settings.add_line("ZOO_DATA_DIR", &format!("dataDir={}", mounted.display()));
    }
}

fn is_known(name: &str) -> bool {
    KEYS.iter().any(|(known, ..)| *known == name) || LINES.contains(&name) || OTHERS.contains(&name)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::config::{Callers, Ensemble};

    const SERVERS: &str = "ZOO_SERVERS=server.1=zoo1:2888:3888;2181 server.2=0.0.0.0:2888:3888;2182";

    fn load(variables: &[&str], files: &[(&str, &str)]) -> Result<(Config, Vec<String>), String> {
        let folder = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, text)| fs::write(folder.path().join(name), text).unwrap());
        let folders = ["ZOO_CONF_DIR", "ZOO_DATA_DIR"].map(|name| (name, folder.path().to_str().unwrap()));
        let all = variables.iter().filter_map(|variable| variable.split_once('=')).chain(folders);
        let variables = Variables::of(all.map(|(name, value)| (name.to_owned(), value.to_owned()))).unwrap();
        let mut settings = Settings::new(&[]);
        let config = variables.config(&mut settings).map_err(|error| error.to_string())?;
        Ok((config, settings.into_warnings()))
    }

    #[test]
    fn the_port_for_clients_follows_variables_and_files() {
        let port = |variables: &[&str], files: &[(&str, &str)]| {
            let (config, warnings) = load(variables, files).unwrap();
            assert!(warnings.is_empty(), "{warnings:?}");
            config.clients.unwrap().port
        };
        assert_eq!(port(&["ZOO_PORT=tcp://10.0.0.1:1"], &[]), 2181);
        assert_eq!(port(&[SERVERS], &[]), 2181);
        assert_eq!(port(&["ZOO_STANDALONE_ENABLED=false"], &[]), 2181);
        assert_eq!(port(&[SERVERS, "ZOO_MY_ID=2"], &[]), 2182);
        assert_eq!(port(&[SERVERS, "ZOO_MY_ID=1"], &[("myid", "2\n")]), 2182);
        assert_eq!(port(&["ZOO_PORT=8"], &[("zoo.cfg", "dataDir=/d\nclientPort=7")]), 7);
        assert_eq!(port(&["ZOO_SERVERS=server.1=a:1:2 server.2=b:1:2", "ZOO_PORT=8"], &[]), 8);
    }

    #[test]
    fn a_new_log_is_in_the_data_directory_and_an_existing_one_is_found() {
        for (in_volume, in_data_dir, expected) in [
            ("lost+found", "myid", false),
            ("log-0000000000000001", "identity", true),
            ("version-2", "version-2", true),
            ("version-2", "log-0000000000000001", false),
        ] {
            let [volume, data_dir] = [in_volume, in_data_dir].map(|file| {
                let folder = tempfile::tempdir().unwrap();
                fs::write(folder.path().join(file), "").unwrap();
                folder
            });
            assert_eq!(log_is_in(volume.path(), data_dir.path()), expected, "{in_volume}, {in_data_dir}");
        }
    }

    #[test]
    fn the_image_does_not_start_empty_beside_the_data_of_another_image() {
        for (files, source) in [
            (&["bitnami/zookeeper/data/version-2/snapshot.0"][..], "/bitnami/zookeeper/data"),
            (
                &["var/lib/zookeeper/data/version-2/snapshot.0", "var/lib/zookeeper/log/version-2/log.1"],
                "/var/lib/zookeeper/data,/var/lib/zookeeper/log",
            ),
            (&["data/zookeeper/data/version-2/log.1"], "/data/zookeeper/data"),
            (&["data/data/version-2/log.1"], "/data/data"),
        ] {
            let (mut config, _) = load(&["ZOO_CFG_EXTRA=dataDir=/data"], &[]).unwrap();
            let root = tempfile::tempdir().unwrap();
            let others = config.dirs_of_other_images.iter_mut().flat_map(|(data, log)| [data, log]);
            for dir in others.chain([&mut config.data_dir, &mut config.log_dir]) {
                *dir = root.path().join(dir.strip_prefix("/").unwrap());
            }
            let start = || crate::volume::prepare::judge_for_any_user(&config);
            let write = |file: &str| {
                fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
                fs::write(root.path().join(file), "").unwrap();
            };
            write("bitnami/zookeeper/data/myid");
            start().unwrap();
            files.iter().for_each(|file| write(file));
            let refusal = start().unwrap_err().to_string().replace(root.path().to_str().unwrap(), "");
            assert!(refusal.contains(&format!("zkd import --from {source} ")), "{refusal}");
        }
    }

    #[test]
    fn a_password_in_a_variable_is_not_quoted() {
        for variable in [
            "ZOO_CFG_EXTRA=ssl.keyStore.password=my hunter2",
            "JVMFLAGS=-Dzookeeper.ssl.keyStore.password:hunter2",
        ] {
            let warnings = load(&[variable], &[]).unwrap().1.concat();
            assert!(warnings.contains("part of a secret") && !warnings.contains("hunter2"), "{warnings}");
        }
    }

    #[test]
    fn a_list_of_hosts_describes_one_ensemble() {
        for list in [
            "a:2888:3888,b:2888:3888",
            "a:2888:3888::1 b:2888:3888::2",
            "a:2888:3888;b:2888:3888",
            "server.1=a:2888:3888 server.2=b:2888:3888",
            "server.1=a:2888:3888;2181,server.2=b:2888:3888;2181",
        ] {
            for name in ["ZOO_SERVERS", "ZOOKEEPER_SERVERS"] {
                let (config, warnings) = load(&[&format!("{name}={list}"), "ZOO_SERVER_ID=2"], &[]).unwrap();
                let Ensemble::ZooCfg { my_id, servers, .. } = config.ensemble else {
                    panic!("{name}={list}")
                };
                assert_eq!(
                    (my_id.0, servers.len(), config.clients.unwrap().port, warnings),
                    (2, 2, 2181, vec![])
                );
            }
            load(&[SERVERS, &format!("ZOOKEEPER_SERVERS={list}")], &[]).unwrap();
        }
        load(&["ZOO_SERVERS=server.1=a:2888:3888;0.0.0.0:2181"], &[]).unwrap();
    }

    #[test]
    fn only_a_list_with_one_entry_starts_a_standalone_server() {
        let is_alone = |variables: &[&str]| load(variables, &[]).unwrap().0.ensemble == Ensemble::Standalone;
        for name in ["ZOO_SERVERS", "ZOOKEEPER_SERVERS"] {
            for list in ["a", "a:2888:3888", "server.1=a:2888:3888"] {
                assert!(is_alone(&[&format!("{name}={list}")]), "{name}={list}");
            }
            for list in ["a,b", "a:2888:3888;b", "a b ssl.keyStore.password=hunter2"] {
                let refusal = load(&[&format!("{name}={list}")], &[]).unwrap_err();
                assert!(refusal.starts_with(name) && !refusal.contains("hunter2"), "{refusal}");
            }
        }
        assert!(is_alone(&["ZOOKEEPER_SERVERS=server.1=a"]));
        assert!(load(&["ZOOKEEPER_SERVERS=a:1:2 b:1:2 skipACL=yes"], &[]).is_err());
        let (config, warnings) = load(&[SERVERS, "ZOOKEEPER_SERVERS=a,b,c"], &[]).unwrap();
        assert!(matches!(config.ensemble, Ensemble::ZooCfg { servers, .. } if servers.len() == 2));
        assert!(matches!(&warnings[..], [one] if one.starts_with("ZOOKEEPER_SERVERS")), "{warnings:?}");
    }

    #[test]
    fn a_server_that_is_left_out_causes_a_warning() {
        let file = [("zoo.cfg", "dataDir=/d\nclientPort=7")];
        for (variable, files, text) in [
            (SERVERS, &file[..], "zoo.cfg exists"),
            ("ZOO_SERVERS=a:1:2", &[], "runs alone"),
            ("ZOO_SERVERS=server.1=a:1:2 server.2=b:1:2 server.2=c:1:2", &[], "server.2 twice"),
        ] {
            let warnings = load(&[variable], files).unwrap().1;
            assert!(matches!(&warnings[..], [one] if one.contains(text)), "{variable}: {warnings:?}");
        }
    }

    #[test]
    fn security_that_bitnamis_variables_enable_is_not_lost() {
        for name in ["ZOO_ENABLE_AUTH", "ZOO_ENABLE_QUORUM_AUTH", "ZOO_TLS_QUORUM_ENABLE"] {
            for on in ["yes", "True", "1"] {
                let refusal = load(&[SERVERS, &format!("{name}={on}")], &[]).unwrap_err();
                assert!(refusal.starts_with(name) && refusal.contains("remove it"), "{refusal}");
            }
            load(&[SERVERS, &format!("{name}=no")], &[]).unwrap();
        }
        for variable in ["ZOOKEEPER_AUTH_PROVIDER_1=my.Ldap", "KAFKA_OPTS=-Dzookeeper.authProvider.1=my.Ldap"]
        {
            let refusal = load(&[variable], &[]).unwrap_err();
            assert!(refusal.contains("cannot load Java classes"), "{refusal}");
        }
    }

    #[test]
    fn the_limits_for_stalls_have_the_defaults_of_zkd_and_are_taken_from_every_image() {
        for (variable, expected) in [
            ("ZOO_MY_ID=1", (5, 1_000)),
            ("ZOO_SYNC_LIMIT=2", (2, 1_000)),
            ("ZOO_SYNC_LIMIT=0", (0, 1_000)),
            ("ZOOKEEPER_SYNC_LIMIT=7", (7, 1_000)),
            ("ZOO_CFG_syncLimit=7", (7, 1_000)),
            ("JVMFLAGS=-Dzookeeper.syncLimit=7 -Dfsync.warningthresholdms=50", (7, 50)),
            ("ZOOKEEPER_FSYNC_WARNINGTHRESHOLDMS=50", (5, 50)),
            ("KAFKA_OPTS=-Dzookeeper.fsync.warningthresholdms=50", (5, 50)),
            ("ZOO_CFG_EXTRA=fsync.warningthresholdms=2s", (5, 1_000)),
            ("JAVA_TOOL_OPTIONS=-Dzookeeper.fsync.warningthresholdms=50", (5, 1_000)),
        ] {
            let (config, _) = load(&[variable], &[]).unwrap();
            assert_eq!((config.sync_limit_ticks, config.slow_flush.as_millis()), expected, "{variable}");
        }
    }

    #[test]
    fn ports_timeouts_and_limits_of_other_images_apply() {
        let confluent = [
            "ZOOKEEPER_SERVER_ID=1",
            "ZOOKEEPER_CLIENT_PORT=32181",
            "ZOOKEEPER_TICK_TIME=500",
            "ZOOKEEPER_MAX_SESSION_TIMEOUT=7000",
            "ZOOKEEPER_ADMIN_SERVER_PORT=8",
            "KAFKA_OPTS=-Xmx1g -Djute.maxbuffer=4096 -Dzookeeper.maxCnxns=5",
        ];
        let bitnami = [
            "ALLOW_ANONYMOUS_LOGIN=yes",
            "ZOO_SERVER_ID=1",
            "ZOO_PORT_NUMBER=32181",
            "ZOO_TICK_TIME=500",
            "ZOO_MAX_SESSION_TIMEOUT=7000",
            "ZOO_ADMIN_SERVER_PORT_NUMBER=8",
            "ZOO_CFG_JUTE_MAXBUFFER=4096",
            "ZOO_MAX_CNXNS=5",
        ];
        for variables in [&confluent[..], &bitnami] {
            let (config, warnings) = load(variables, &[]).unwrap();
            let options = &config.client_options;
            assert_eq!((config.clients.unwrap().port, config.admin_http.unwrap().port), (32181, 8));
            assert_eq!(
                (options.tick_ms, options.session_timeout.max_ms, options.max_message_len),
                (500, 7000, 4096)
            );
            assert_eq!((config.max_cnxns.map(u32::from), warnings), (Some(5), Vec::new()));
        }
        let metrics = |variables: &[&str]| load(variables, &[]).unwrap().0.metrics_http.map(|http| http.port);
        let (on, port) = ("ZOO_ENABLE_PROMETHEUS_METRICS=yes", "ZOO_PROMETHEUS_METRICS_PORT_NUMBER=9141");
        assert_eq!([metrics(&[on]), metrics(&[on, port]), metrics(&[port])], [Some(7000), Some(9141), None]);
    }

    #[test]
    fn a_variable_of_another_image_that_has_no_effect_is_named_and_does_not_stop_the_start() {
        let file = [("zoo.cfg", "dataDir=/d\nclientPort=2181")];
        for (variable, other, files) in [
            ("ZOOKEEPER_CLIENT_PORT=7", "ZOO_PORT=2181", &[][..]),
            ("ZOOKEEPER_CLIENT_PORT=7", SERVERS, &[]),
            ("ZOOKEEPER_MAX_CLIENT_CNXNS=7", "", &file),
            ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", "", &file),
            ("ZOOKEEPER_TICK_TIME=2s", "", &[]),
            ("ZOO_PORT_NUMBER=none", "", &[]),
            ("ZOOKEEPER_SKIP_ACL=yes", "", &[]),
            ("ZOOKEEPER_DATA_DIR=/elsewhere", "", &[]),
            ("ZOOKEEPER_SSL_KEYSTORE_PASSWORD=hunter2", "", &[]),
            ("ZOOKEEPER_LOG4J_ROOT_LOGLEVEL=WARN", "", &[]),
            ("KAFKA_OPTS=-Dzookeeper.preAllocSize=1", "", &[]),
        ] {
            let (config, warnings) = load(&[variable, other], files).unwrap();
            let name = variable.split('=').next().unwrap();
            assert!(matches!(&warnings[..], [one] if one.starts_with(name)), "{variable}: {warnings:?}");
            assert!(!warnings[0].contains("hunter2") && !config.security.skips_acl);
            assert_eq!((config.clients.unwrap().port, config.data_dir.ends_with("elsewhere")), (2181, false));
        }
    }

    #[test]
    fn the_variables_that_kubernetes_sets_for_services_are_ignored() {
        let links = [
            "ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.1:7",
            "ZOOKEEPER_SECURE_CLIENT_PORT=tcp://10.0.0.1:8",
            "ZOOKEEPER_CLIENT_PORT_7_TCP_PORT=7",
            "ZOOKEEPER_SERVICE_HOST=10.0.0.1",
            "ZOO_SERVICE_PORT_CLIENT=7",
        ];
        let (config, warnings) = load(&links, &[]).unwrap();
        assert_eq!((config.clients.unwrap().port, warnings), (2181, Vec::new()));
    }

    #[test]
    fn a_demand_for_tls_or_logins_is_refused_until_its_equivalent_is_set() {
        const TLS: &str = "secureClientPort=2182 ssl.clientAuth=none ssl.keyStore.location=/k.pem";
        const JAAS: &str = "java.security.auth.login.config=/jaas";
        for (variable, equivalent) in [
            ("ZOOKEEPER_SECURE_CLIENT_PORT=2182", TLS),
            ("ZOO_TLS_CLIENT_ENABLE=true", TLS),
            ("ZOOKEEPER_SSL_QUORUM=true", "sslQuorum=true"),
            ("ZOOKEEPER_AUTH_PROVIDER_1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider", JAAS),
            ("ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl", JAAS),
            ("ZOOKEEPER_ENFORCE_AUTH_ENABLED=true", "enforce.auth.enabled=true enforce.auth.schemes=digest"),
            ("ALLOW_ANONYMOUS_LOGIN=no", JAAS),
            ("KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=/jaas", JAAS),
            ("KAFKA_OPTS=-DrequireClientAuthScheme=sasl", JAAS),
        ] {
            let refusal = load(&[variable], &[]).unwrap_err();
            let [name, key] = [variable, equivalent].map(|text| text.split('=').next().unwrap());
            assert!(refusal.starts_with(name) && refusal.contains(key), "{refusal}");
            let (config, _) = load(&[variable, &format!("ZOO_CFG_EXTRA={equivalent}")], &[]).unwrap();
            assert_eq!(config.clients.is_none(), name == "ZOOKEEPER_SECURE_CLIENT_PORT", "{variable}");
        }
    }

    #[test]
    fn a_file_that_the_old_image_would_read_is_refused_until_it_is_used() {
        const TEXT: &str = "dataDir=/d\nclientPort=7";
        let old = tempfile::tempdir().unwrap();
        let dir = old.path().display();
        ["zoo.cfg", "my.cfg"].iter().for_each(|name| fs::write(old.path().join(name), TEXT).unwrap());
        for variable in
            [format!("ZOOCFGDIR={dir}"), format!("ZOO_CONF_FILE={dir}/my.cfg"), "ZOOCFG=my.cfg".into()]
        {
            for files in
                [&[("my.cfg", TEXT)][..], &[("my.cfg", TEXT), ("zoo.cfg", "dataDir=/e\nclientPort=7")]]
            {
                let refusal = load(&[&variable], files).unwrap_err();
                assert!(refusal.contains(".cfg is a configuration that the image"), "{variable}: {refusal}");
            }
            let (config, _) = load(&[&variable], &[("my.cfg", TEXT), ("zoo.cfg", TEXT)]).unwrap();
            assert_eq!(config.clients.unwrap().port, 7);
        }
        fs::remove_file(old.path().join("zoo.cfg")).unwrap();
        fs::write(old.path().join("java.env"), "JVMFLAGS=-Dzookeeper.enforceQuota=true").unwrap();
        assert!(
            load(&[&format!("ZOOCFGDIR={dir}")], &[]).unwrap_err().contains("java.env sets enforceQuota")
        );
    }

    #[test]
    fn a_file_with_the_value_of_a_variable_for_servers_or_logins_is_refused() {
        for name in [
            "ZOO_SERVERS",
            "ZOO_SERVER_ID",
            "ZOO_ENABLE_AUTH",
            "ZOO_TLS_CLIENT_ENABLE",
            "ALLOW_ANONYMOUS_LOGIN",
        ] {
            let refusal = load(&[&format!("{name}_FILE=/run/secrets/a")], &[]).unwrap_err();
            assert!(
                refusal.starts_with(&format!("{name}_FILE")) && refusal.contains(&format!("set {name} to")),
                "{refusal}"
            );
        }
        load(&["ZOO_HEAP_SIZE_FILE=/a", "ZOO_TLS_CLIENT_KEYSTORE_FILE=/b"], &[]).unwrap();
    }

    #[test]
    fn an_option_of_a_start_script_is_not_lost() {
        let script = "JVMFLAGS='-Dzookeeper.jmx.log4j.disable=true -Dzookeeper.forceSync=no -Dzookeeper.log.dir=/l \
                      -Djute.maxbuffer=4096 -Dzookeeper.enforceQuota=true'";
        for name in ["java.env", "zookeeper-env.sh", "environment"] {
            let refusal = load(&[], &[(name, script)]).unwrap_err();
            assert!(refusal.contains(&format!("{name} sets jute.maxbuffer, enforceQuota, but")), "{refusal}");
            load(&["SERVER_JVMFLAGS=-Djute.maxbuffer=4096", "ZKD_ENFORCE_QUOTA=true"], &[(name, script)])
                .unwrap();
        }
    }

    #[test]
    fn environment_variables_set_keys_and_are_named_in_warnings_and_errors() {
        let variables = [
            "ZOO_4LW_COMMANDS_WHITELIST=ruok, conf",
            "ZOO_CFG_EXTRA=maxCnxns=5 snapCount=77",
            "JVMFLAGS=-Xmx1g -Djute.maxbuffer=4096 -Dzookeeper.enforceQuota=true",
            "ZOO_LOG4J_PROP=INFO,CONSOLE",
        ];
        let (config, warnings) = load(&variables, &[]).unwrap();
        let options = &config.client_options;
        assert_eq!((options.tick_ms, options.max_message_len, config.snap_count), (2000, 4096, Some(77)));
        assert!(config.enforce_quota && config.four_letter_words.allows("conf"));
        assert!(matches!(&warnings[..], [one] if one.starts_with("ZOO_LOG4J_PROP in")), "{warnings:?}");
        let refusal = load(&["ZOO_TICK_TIME=2s"], &[]).unwrap_err();
        assert!(refusal.starts_with("ZOO_TICK_TIME in the environment: tickTime=2s"), "{refusal}");
    }

    #[test]
    fn plain_text_between_servers_is_limited_to_private_networks_unless_ssl_quorum_is_false() {
        let callers = |extra: &str| {
            load(&[SERVERS, &format!("ZOO_CFG_EXTRA={extra}")], &[]).map(|(config, _)| {
                match config.ensemble {
                    Ensemble::ZooCfg { listening, .. } => listening.callers,
                    other => panic!("{other:?}"),
                }
            })
        };
        assert_eq!(callers(""), Ok(Callers::Private));
        assert_eq!(callers("sslQuorum=false"), Ok(Callers::Any));
        assert!(callers("quorum.auth.enableSasl=true").unwrap_err().contains("write sslQuorum=true"));
    }
}
