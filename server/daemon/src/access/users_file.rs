//! Reads `zke.usersFile`, and finds the mistakes that people make in it.
//!
//! The operator's own files have a revision and every field. Their unknown fields are those of a newer operator, and are ignored.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use serde_json::error::Category;
use zke_admin::users::UsersFile;

use super::AccessError;
use crate::files::text_file;

/// The number of characters of a field's name that a message shows.
const SHOWN_CHARS_MAX: usize = 40;

pub(super) fn parse(path: &Path, text: &str) -> Result<UsersFile, AccessError> {
    // JSON allows no line break in a string, so this changes no password. The parser counts only line feeds.
    let text = text_file::lines(text).collect::<Vec<_>>().join("\n");
    let file: UsersFile = serde_json::from_str(&text).map_err(|error| {
        let problem = match error.classify() {
            Category::Eof => {
                "is the last, and the JSON is not complete: write the whole file, or {} for no users"
            }
            Category::Data => {
                "has a field that is misspelled, incomplete, repeated or of the wrong type: superUser needs name, and digest or password; passwords need double quotes"
            }
            Category::Syntax | Category::Io => {
                "is not valid JSON: check quotes, commas and backslashes, and remove comments"
            }
        };
        AccessError::UsersFile { path: path.to_owned(), line: error.line(), problem }
    })?;
    let known = serde_json::to_value(&file).unwrap_or_default();
    let fields: BTreeMap<String, Value> = serde_json::from_str(&text).unwrap_or_default();
    let is_complete =
        known.as_object().is_some_and(|known| known.keys().all(|name| fields.contains_key(name)));
    for (name, value) in fields.iter().filter(|(name, _)| known.get(name).is_none()) {
        let field: String = name.chars().take(SHOWN_CHARS_MAX).collect();
        // A file without any known field may have its users at the top level.
        let may_have_users = value.is_object() || value.is_array() || file == UsersFile::default();
        if may_have_users && !is_comment(name) && !(is_complete && is_from_operator(&file)) {
            return Err(AccessError::UnknownField { path: path.to_owned(), field });
        }
        tracing::warn!(path = %path.display(), ?field, "this field of the file with users is unknown, and has no effect");
    }
    Ok(file)
}

pub(super) fn is_from_operator(file: &UsersFile) -> bool {
    !file.revision.is_empty()
}

fn is_comment(name: &str) -> bool {
    !name.starts_with(char::is_alphabetic) || name.to_ascii_lowercase().starts_with("comment")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_field_is_refused_if_users_could_be_lost_with_it() {
        let own =
            serde_json::to_string(&UsersFile { revision: "7".to_owned(), ..UsersFile::default() }).unwrap();
        let newer = own.replacen('{', r#"{"newer": {"a": "b"},"#, 1);
        for (text, refused) in [
            (r#"{"Listed": {"ann": "hunter2"}}"#, Some("Listed")),
            (r#"{"listed": {"ann": "a"}, "remove": ["ben"]}"#, Some("remove")),
            (
                r#"{"listed": {"ann": "a"}, "superuser": {"name": "s", "password": "hunter2"}}"#,
                Some("superuser"),
            ),
            (r#"{"ann": "hunter2"}"#, Some("ann")),
            (r#"{"listed": {"ann": "a"}, "owner": "team", "_notes": ["a", "b"]}"#, None),
            (r#"{"comment": "no users yet"}"#, None),
            (r#"{"revision": "7", "Listed": {"a": "b"}}"#, Some("Listed")),
            (&newer, None),
        ] {
            let error = parse(Path::new("users.json"), text).err().map(|error| error.to_string());
            assert_eq!(error.is_some(), refused.is_some(), "{text}");
            if let Some((error, field)) = error.zip(refused) {
                assert!(error.contains(&format!("{field:?}")) && !error.contains("hunter2"), "{error}");
            }
        }
    }
}
