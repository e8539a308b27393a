//! Writes the command that restores a deleted subtree, with the options that `history` was given. This module is pure.

use std::collections::BTreeMap;

use zke_backups::Moment;

/// The options of `history` that `restore` needs too. Logins are not among them.
const REPEATED: [&str; 19] = [
    "kubeconfig",
    "context",
    "namespace",
    "ensemble",
    "config",
    "data-dir",
    "of",
    "backup-key-file",
    "store-ca-file",
    "endpoint",
    "region",
    "account",
    "virtual-hosted",
    "kms-key-id",
    "proxy",
    "credentials-secret",
    "service-account",
    "ca-secret",
    "encryption-secret",
];
/// The configuration of a server from the packages.
pub const USUAL_CONFIG: &str = "/etc/zkd/zoo.cfg";

/// `typed` has the options with their values. `moment` is that of the first deletion.
pub fn restore(
    typed: &BTreeMap<String, Vec<String>>,
    config: Option<&str>,
    root: &str,
    moment: Moment,
) -> String {
    let mut words = vec!["zke restore".to_owned()];
    words.extend(typed.get("backup").into_iter().flatten().map(|source| quoted(source)));
    for (name, values) in REPEATED.iter().filter_map(|name| typed.get_key_value(*name)) {
        words.extend(values.is_empty().then(|| format!("--{name}")));
        words.extend(values.iter().map(|value| format!("--{name} {}", quoted(value))));
    }
    words.extend(config.map(|file| format!("--config {file}")));
    format!("{} --path {} --until 'before {moment}'", words.join(" "), quoted(root))
}

/// Returns a word of the shell.
fn quoted(text: &str) -> String {
    shlex::Quoter::new().allow_nul(true).quote(text).expect("only a zero byte can be refused").into_owned()
}

#[cfg(test)]
mod tests {
    use zke_wire::Zxid;

    use super::*;

    #[test]
    fn the_command_has_the_source_and_the_place_but_no_password() {
        let typed =
            [("backup", "my backups"), ("user", "ann:secret"), ("since", "1h"), ("namespace", "shop")];
        let mut typed = BTreeMap::from(typed.map(|(name, value)| (name.to_owned(), vec![value.to_owned()])));
        typed.insert("virtual-hosted".to_owned(), Vec::new());
        assert_eq!(
            restore(&typed, None, "/it's $HOME", Moment::Zxid(Zxid(11))),
            r#"zke restore 'my backups' --namespace shop --virtual-hosted --path "/it's "'$HOME' --until 'before 0xb'"#
        );
    }
}
