//! Warnings about ACL entries in a file that servers accept, but that match nobody. No warning quotes a password.
//!
//! The entries are stored as they are written, because an export can contain such a name.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use zke_wire::Acl;

use super::acl::Entries;
use super::document::acl_text;
use crate::output::{self, counted};

/// The lengths of the hashes that a server can use.
const HASH_BYTES: [usize; 6] = [16, 20, 28, 32, 48, 64];
/// The number of mistakes that are named. A generated file can have millions.
const WARNINGS_MAX: usize = 50;

/// Warns once of each mistake, with the first path that has it.
pub fn warn(nodes: impl Iterator<Item = (String, Vec<Acl>)>) {
    // A mistake is far longer than its entry in the file, so only its hash is kept.
    let (mut seen, hasher) = (BTreeSet::new(), RandomState::new());
    for (path, acl) in nodes {
        for mistake in acl.iter().flat_map(mistakes) {
            if seen.insert(hasher.hash_one(&mistake)) && seen.len() <= WARNINGS_MAX {
                output::warn(&format!("in the ACL of {path}, {mistake}"));
            }
        }
    }
    if seen.len() > WARNINGS_MAX {
        output::warn(&format!("the ACLs have {}", counted(seen.len() - WARNINGS_MAX, "similar mistake")));
    }
}

fn mistakes(entry: &Acl) -> Vec<String> {
    let meant = Entries::joined(Entries::parse(&acl_text(entry)).ok().as_slice());
    let shown = |entry: &Acl| {
        let mut entry = entry.clone();
        if let Some((user, _)) = digest(&entry) {
            entry.id.id = format!("{user}:HASH");
        }
        acl_text(&entry)
    };
    let joined = (meant.len() > 1).then(|| {
        let list: Vec<_> = meant.iter().map(shown).collect();
        format!(
            "{} entries with a comma between them are stored as one name: write acl: {list:?}",
            list.len()
        )
    });
    let is_hash =
        |text: &str| BASE64_STANDARD.decode(text).is_ok_and(|hash| HASH_BYTES.contains(&hash.len()));
    let passwords = meant.iter().filter_map(digest).filter(|(_, hash)| !is_hash(hash)).map(|(user, _)| {
        format!(
            "no login matches the digest entry of {user}, because it needs the hash and not the password: replace the \
             password with the output of printf %s 'USER:PASSWORD' | openssl dgst -sha1 -binary | base64"
        )
    });
    joined.into_iter().chain(passwords).collect()
}

/// Returns the user and the hash of a `digest` entry.
fn digest(entry: &Acl) -> Option<(&str, &str)> {
    entry.id.id.split_once(':').filter(|_| entry.id.scheme == "digest")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::znodes::document::parse_acl;

    #[test]
    fn joined_entries_and_passwords_are_mistakes_but_exported_entries_are_not() {
        let of = |text| mistakes(&parse_acl(text).unwrap());
        for exported in ["x509:CN=a,O=b:rw", "digest:user:smGaoVKd/cQkjm7b88GyorAUz20=:r", "ip:fd00::a:r"] {
            assert_eq!(of(exported), [""; 0]);
        }
        let [comma, password] = of("sasl:ann:cdrwa, digest:ben:secret:r").try_into().unwrap();
        assert!(comma.ends_with(r#"["sasl:ann:cdrwa", "digest:ben:HASH:r"]"#), "{comma}");
        assert!(password.contains("of ben") && !password.contains("secret"), "{password}");
        assert_eq!(of("digest:ann:aGeneratedPasswordOf32Characters:r").len(), 1);
    }
}
