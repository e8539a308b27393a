//! Refuses a configuration that the image of ZooKeeper would have read, and that zkd would ignore.
//!
//! zkd does not switch to such a file by itself, because an update must not move a server to another `dataDir` or list of
//! servers.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::settings::{Origin, Settings};
use super::{ConfigError, other_images, start_scripts};

const BITNAMI_DIRS: [&str; 2] = ["/opt/bitnami/zookeeper/conf", "/opt/bitnami/zookeeper/conf.default"];

/// Refuses each `zoo.cfg` that differs from `used`, and the options in the scripts beside it.
pub(super) fn refuse_unread_files(
    settings: &Settings,
    variables: &BTreeMap<String, String>,
    used: &Path,
    place: &'static str,
) -> Result<(), ConfigError> {
    for file in candidates(variables, used) {
        match fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(source) => return Err(ConfigError::Read { path: file, source }),
            Ok(content) if fs::read(used).is_ok_and(|own| own == content) => {}
            Ok(_) => return Err(ConfigError::Unread { file, used: used.to_owned() }),
        }
        start_scripts::refuse_lost_options(settings, &file, place)?;
    }
    Ok(())
}

/// Returns the files of Bitnami's image, and those that the variables of its scripts or of `zkEnv.sh` name.
fn candidates(variables: &BTreeMap<String, String>, used: &Path) -> Vec<PathBuf> {
    let name = variables.get("ZOOCFG").map_or("zoo.cfg", String::as_str);
    let dir = variables.get("ZOOCFGDIR").map_or_else(|| used.with_file_name(""), PathBuf::from);
    let named = [dir.join(name)].into_iter().chain(variables.get("ZOO_CONF_FILE").map(PathBuf::from));
    let all = named.chain(BITNAMI_DIRS.map(|dir| Path::new(dir).join("zoo.cfg")));
    all.filter(|file| file != used).collect()
}

/// Refuses a variable such as `ZOO_SERVERS_FILE`, whose file has the value of `ZOO_SERVERS` for Bitnami's image.
pub(super) fn refuse_values_in_files(variables: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let mut plain = variables.keys().filter_map(|name| name.strip_suffix("_FILE"));
    let Some(plain) = plain.find(|name| other_images::is_essential(name)) else { return Ok(()) };
    Err(ConfigError::Refused {
        origin: Origin::Variable { name: format!("{plain}_FILE") },
        problem: format!(
            "Bitnami's image takes {plain} from this file, but zkd does not: remove this variable, and set {plain} to \
             the content of the file. If zkd has already served here, check first that this keeps its directories and servers"
        ),
    })
}
