//! Reads the lists of servers in the variables of the official image, and of Bitnami's and Confluent's. Pure.
//!
//! A list with several entries becomes several `server.N` lines, or is refused. It never stands for one server.

use std::collections::BTreeSet;

use zke_keys as keys;
use zke_wire::{Server, parse_port};

const FORMS: &str = "A valid list is server.1=zoo1:2888:3888 server.2=zoo2:2888:3888, or zoo1:2888:3888,zoo2:2888:3888. \
                     To run one server alone, remove the variable";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum List<'a> {
    /// At most one entry, which may have any form.
    One,
    /// The `server.N` lines, and the other lines of `zoo.cfg` that stand between them.
    Several { servers: Vec<String>, settings: Vec<&'a str> },
}

/// Reads `server.N` lines, Bitnami's `HOST:PORT:PORT[::ID]` or Confluent's `HOST:PORT:PORT`, separated by spaces, commas
/// or semicolons. Servers without an id are numbered from 1.
///
/// # Errors
/// Why a list with several entries cannot be read, and what to do.
pub(super) fn read(list: &str) -> Result<List<'_>, String> {
    let has_lines = list.split_whitespace().any(|word| word.starts_with("server."));
    let (settings, rest): (Vec<_>, Vec<_>) =
        list.split_whitespace().partition(|word| is_setting(word, has_lines));
    let entries = entries(&rest.join(" "));
    if entries.iter().all(|entry| *entry == entries[0]) && (has_lines || entries.len() < 2) {
        return match entries.first().map_or(0, |entry| server_count(entry)) {
            0 | 1 => Ok(List::One),
            _ => Err(format!("one entry has several servers: separate them with spaces or commas. {FORMS}")),
        };
    }
    let (mut servers, mut ids) = (Vec::new(), BTreeSet::new());
    for (number, entry) in (1..).zip(&entries) {
        let unread = |why: String| format!("cannot read entry {number} of {}: {why}. {FORMS}", entries.len());
        let (key, server) = match (entry.split_once('='), without_id(entry)) {
            (Some((key, server)), _) if key.starts_with("server.") => (key.to_owned(), server),
            (None, (server, id)) if !entries[0].contains('=') => {
                (format!("server.{}", id.unwrap_or(number)), server)
            }
            _ => return Err(unread("it does not begin with server.N=".to_owned())),
        };
        ids.insert(Server::parse_local(&key, server).map_err(|error| unread(error.to_string()))?.id);
        servers.push(format!("{key}={server}"));
    }
    if ids.len() < 2 {
        return Err("all entries have the same id: give each server its own".to_owned());
    }
    Ok(List::Several { servers, settings })
}

/// Whether a word is another line of `zoo.cfg`. An unknown key may be a misspelled server, so it counts only beside
/// `server.N` lines, and only if it looks like none.
fn is_setting(word: &str, has_lines: bool) -> bool {
    let has_server = word.split([',', ';']).any(|part| part.starts_with("server."));
    let Some((key, value)) = word.split_once('=').filter(|_| !has_server) else { return false };
    keys::effect(key.trim_start_matches("zookeeper.")).is_some()
        || has_lines && !value.contains(':') && !key.to_ascii_lowercase().contains("server")
}

fn entries(list: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for word in list.replace("; ", ";").split([',', ' ']) {
        for (nth, part) in word.split(';').filter(|part| !part.is_empty()).enumerate() {
            match entries.last_mut() {
                Some(last) if nth > 0 && is_client_address(part, last) => *last = format!("{last};{part}"),
                _ => entries.push(part.to_owned()),
            }
        }
    }
    entries
}

/// Whether the text after a semicolon is the address for clients of `server`, and not the next server.
fn is_client_address(text: &str, server: &str) -> bool {
    let colons = |text: &str| text.rsplit(']').next().unwrap_or_default().matches(':').count();
    let text = without_id(text).0;
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let is_own_host = matches!(host, "" | "0.0.0.0" | "[::]") || colons(server) > 1 && !host.contains('=');
    !server.contains(';') && colons(text) < 2 && parse_port(port).is_some() && is_own_host
}

/// Counts the `server.N` keys or else the places of the form `HOST:PORT:PORT`, whatever stands between them.
fn server_count(entry: &str) -> usize {
    // In a line, one server may have several addresses.
    if entry.starts_with("server.") && entry.contains('=') {
        return entry.matches('=').count();
    }
    // The colons of an IPv6 address separate no ports.
    let outside = entry.split(']').map(|part| part.split('[').next().unwrap_or_default());
    let text = Vec::from_iter(outside).join("host");
    let is_address = |parts: &&[&str]| {
        parts[0].contains(|letter: char| !letter.is_ascii_digit())
            && parse_port(parts[1]).is_some()
            && parts[2].starts_with(|letter: char| letter.is_ascii_digit())
    };
    Vec::from_iter(text.split(':')).windows(3).filter(is_address).count()
}

/// Returns the first key that `server.N` lines give to two different servers.
pub(super) fn repeated_key(lines: &[String]) -> Option<&str> {
    let distinct = BTreeSet::from_iter(lines.iter().filter_map(|line| line.split_once('=')));
    let mut keys = BTreeSet::new();
    distinct.into_iter().map(|(key, _)| key).find(|key| !keys.insert(*key))
}

fn without_id(server: &str) -> (&str, Option<u64>) {
    let split = server.rsplit_once("::").and_then(|(rest, id)| Some((rest, Some(id.parse().ok()?))));
    split.unwrap_or((server, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_formats_keep_their_ids_roles_and_client_ports() {
        for (list, expected) in [
            ("a:1:2, 0.0.0.0:1:2,", "1=a:1:2 2=0.0.0.0:1:2"),
            ("a:1:2;[fd::1]:1:2:observer", "1=a:1:2 2=[fd::1]:1:2:observer"),
            ("a:1:2::4 b:1:2:observer::7", "4=a:1:2 7=b:1:2:observer"),
            ("a:1:2;2181::4,b:1:2;0.0.0.0:2182::5", "4=a:1:2;2181 5=b:1:2;0.0.0.0:2182"),
            ("server.1=a:1:2\r\n server.3=b:1:2", "1=a:1:2 3=b:1:2"),
            ("server.1=a:1:2;a:2181,server.2=b:1:2;[::1]:2181", "1=a:1:2;a:2181 2=b:1:2;[::1]:2181"),
            ("server.1=a:1:2;2181;server.2=b:1:2; server.3=c:1:2", "1=a:1:2;2181 2=b:1:2 3=c:1:2"),
            (
                "4lw.commands.whitelist=a,b server.1=a:1:2 colour=red server.2=b:1:2",
                "1=a:1:2 2=b:1:2 4lw.commands.whitelist=a,b colour=red",
            ),
        ] {
            let Ok(List::Several { servers, settings }) = read(list) else { panic!("{list}") };
            let lines = format!("{} {}", servers.join(" "), settings.join(" "));
            assert_eq!(lines.trim().replace("server.", ""), expected, "{list}");
        }
    }

    #[test]
    fn one_entry_may_have_any_form() {
        for list in [
            "a",
            "a:2181,",
            "a;2181",
            "a:1:2::1",
            "a:1:2;a:2181",
            "[fd::1]:1:2;2181",
            "[fd:1:2:fd:3:4::5]:1:2",
            "server.1=a",
            "server.1=a:1:2|b:1:2",
            "server.1=a:1:2;2181 server.1=a:1:2;2181",
            "server.1=a:1:2 clientPort=2181 ssl.keyStore.location=/server.pem",
        ] {
            assert_eq!(read(list), Ok(List::One), "{list}");
        }
    }

    #[test]
    fn several_entries_that_cannot_be_read_are_refused() {
        for (list, why) in [
            ("a,b,c", "entry 1 of 3"),
            ("a;b", "entry 1 of 2"),
            ("a\nb", "entry 1 of 2"),
            ("a,a", "entry 1 of 2"),
            ("a:2181;b:2181,c:2181", "entry 1 of 3"),
            ("a:1:2;b", "entry 2 of 2"),
            ("a:1:2 b", "entry 2 of 2"),
            ("a:1:2;b:2181;c:2181", "entry 2 of 2"),
            ("[\"a:1:2\", \"b:1:2\"]", "entry 1 of 2"),
            ("server.1=a server.2=b", "entry 1 of 2"),
            ("server.1=a:1:2 server.2=", "entry 2 of 2"),
            ("server.1=a:1:2 b:1:2", "server.N="),
            ("server.1=a:1:2 sever.2=b:1:2", "server.N="),
            ("server1=a:1:2 server2=b:1:2", "server.N="),
            ("zk1=a,zk2=b", "server.N="),
            ("server.1=a:1:2 server.1=b:1:2", "same id"),
            ("a:1:2::2,b:1:2", "same id"),
            ("a:1:2|b:1:2", "several servers"),
            ("10.0.0.1:1:210.0.0.2:1:2", "several servers"),
            ("server.1=[fd::1]:1:2/server.2=[fd::2]:1:2", "several servers"),
        ] {
            assert!(read(list).is_err_and(|error| error.contains(why)), "{list}: {:?}", read(list));
        }
    }
}
