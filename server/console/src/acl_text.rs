//! Access control lists in the notation of `zkCli.sh`, with one `scheme:id:cdrwa` in each line.

use zke_tree::ACL_MAX_ENTRIES;
use zke_wire::{Acl, Id, perms};

use crate::problem::Problem;
use crate::text;

/// The permissions with their names. The first letter of a name is its abbreviation.
const PERMISSIONS: [(i32, &str); 5] = [
    (perms::CREATE, "create"),
    (perms::DELETE, "delete"),
    (perms::READ, "read"),
    (perms::WRITE, "write"),
    (perms::ADMIN, "admin"),
];

/// The lengths in base64 of the hashes that a server can use.
const HASH_LETTERS: [usize; 6] = [24, 28, 40, 44, 64, 88];

pub fn permissions(entry: &Acl) -> impl Iterator<Item = &'static str> {
    PERMISSIONS.into_iter().filter(|(bit, _)| entry.perms & bit != 0).map(|(_, name)| name)
}

/// Returns the text for a form. Fails if saving that text would change the list.
pub fn to_form(acl: &[Acl]) -> Result<String, Problem> {
    let lines = write(acl);
    // A browser turns a carriage return into a line break, and replaces NUL.
    let is_exact = !lines.contains(['\r', '\0']) && entries(&lines).is_ok_and(|parsed| parsed == acl);
    let reason = if acl.iter().any(|entry| entry.id.scheme == "digest" && entry.id.id.ends_with(":x")) {
        "its password hashes are hidden. Log in as a user with the permission admin"
    } else if is_exact {
        return Ok(lines);
    } else {
        "an entry cannot be written as one line of text. Use a client library"
    };
    Err(Problem::Invalid(format!("Cannot edit this ACL: {reason}.")))
}

fn write(acl: &[Acl]) -> String {
    let line = |entry: &Acl| {
        let letters: String = permissions(entry).map(|name| &name[..1]).collect();
        format!("{}:{}:{letters}\n", entry.id.scheme, entry.id.id)
    };
    acl.iter().map(line).collect()
}

pub fn parse(lines: &str) -> Result<Vec<Acl>, Problem> {
    // Count first: an entry needs up to 30 times the memory of its line.
    if lines.lines().count() > ACL_MAX_ENTRIES {
        let limit = text::number(ACL_MAX_ENTRIES);
        return Err(Problem::Invalid(format!("The ACL has more than {limit} lines. Remove some.")));
    }
    let acl = entries(lines)?;
    match acl.iter().find_map(|entry| mistake(&entry.id)) {
        Some(advice) => Err(Problem::Invalid(format!("Cannot save this ACL: {advice}."))),
        None => Ok(acl),
    }
}

/// Explains an id that servers accept, but that matches nobody, and so locks its owner out.
fn mistake(id: &Id) -> Option<&'static str> {
    let before_commas = id.id.rsplit_once(',').into_iter().flat_map(|(before, _)| before.split(','));
    let mut last_fields = before_commas.filter_map(|part| part.rsplit_once(':'));
    let is_password = |(_, hash): (&str, &str)| !HASH_LETTERS.contains(&hash.len());
    if last_fields.any(|(_, letters)| bits(letters).is_some()) {
        Some("a line has several entries. Write each in its own line, without commas")
    } else if id.scheme == "digest" && id.id.split_once(':').is_some_and(is_password) {
        Some("a digest entry needs the hash, not the password. Log in as that user, and write auth::cdrwa")
    } else {
        None
    }
}

fn entries(lines: &str) -> Result<Vec<Acl>, Problem> {
    let invalid = |line| {
        Problem::Invalid(format!(
            "Cannot read the ACL entry \"{}\". Write scheme:id:permissions, such as world:anyone:r.",
            text::short(line)
        ))
    };
    let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.map(|line| entry(line).ok_or_else(|| invalid(line))).collect()
}

fn entry(line: &str) -> Option<Acl> {
    let (scheme, rest) = line.split_once(':')?;
    let (id, letters) = rest.rsplit_once(':')?;
    Some(Acl { perms: bits(letters)?, id: Id::new(scheme, id) })
}

fn bits(letters: &str) -> Option<i32> {
    let bit =
        |letter: char| PERMISSIONS.iter().find(|(_, name)| name.starts_with(letter)).map(|(bit, _)| *bit);
    letters.chars().try_fold(0, |perms, letter| Some(perms | bit(letter)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_has_no_edit_form_if_saving_the_form_would_change_it() {
        let form = |scheme: &str, id: &str| to_form(&[Acl { perms: perms::READ, id: Id::new(scheme, id) }]);
        assert_eq!(form("sasl", "al").unwrap(), "sasl:al:r\n");
        assert!(form("digest", "al:x").is_err());
        assert!(form("sasl", "al:r\nworld:anyone").is_err());
        assert!(form("sasl", "al:r\rworld:anyone").is_err());
    }

    #[test]
    fn too_many_entries_are_refused_but_can_be_shown_in_a_form() {
        assert!(parse(&"::\n".repeat(1_000)).is_ok());
        assert!(parse(&"::\n".repeat(1_001)).is_err());
        assert!(to_form(&vec![Acl::open(); 1_001]).is_ok());
    }

    #[test]
    fn a_password_or_a_joined_line_is_refused() {
        for (line, cause) in [
            ("digest:al:secret:cdrwa", "needs the hash"),
            ("sasl:al:cdrwa,sasl:bo:r", "its own line"),
            ("x509:CN=a,O=b:r, world:anyone:r", "its own line"),
        ] {
            assert!(matches!(parse(line), Err(Problem::Invalid(text)) if text.contains(cause)), "{line}");
        }
        assert!(parse("sasl:al:cdrwa\nsasl:bo:r\nauth::cdrwa").is_ok());
    }

    #[test]
    fn ids_may_contain_colons_and_commas() {
        let lines = "digest:al:smGaoVKd/cQkjm7b88GyorAUz20=:cdrwa\nx509:CN=a,O=b:r\nip:::1:\nauth::wa\n";
        let acl = parse(lines).unwrap();
        assert_eq!(
            acl[0],
            Acl { perms: perms::ALL, id: Id::new("digest", "al:smGaoVKd/cQkjm7b88GyorAUz20=") }
        );
        assert_eq!(write(&acl), lines);
        assert!(parse("world:anyone").is_err() && parse("world:anyone:rx").is_err());
    }
}
