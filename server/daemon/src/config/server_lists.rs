//! Translates the lists of servers of Bitnami's and Confluent's images to `server.N` lines.

/// Returns the lines for Bitnami's `HOST:PORT:PORT[::ID]`, separated by commas or spaces, or for Confluent's
/// `HOST:PORT:PORT`, separated by semicolons. Servers without an id are numbered from 1.
///
/// Returns `None` if `list` has lines already, or only one server, which runs alone.
pub(super) fn lines(list: &str) -> Option<Vec<String>> {
    let mut servers: Vec<String> = Vec::new();
    let words = list.split([',', ' ', '\n', '\t']);
    for (nth, part) in words.flat_map(|word| word.split(';').enumerate()).filter(|(_, part)| !part.is_empty())
    {
        // A semicolon can also begin the address for clients, which has only one port.
        let after_host = without_id(part).0.rsplit(']').next().unwrap_or_default();
        match servers.last_mut() {
            Some(last) if nth > 0 && after_host.matches(':').count() < 2 && last.matches(':').count() > 1 => {
                *last = format!("{last};{part}")
            }
            _ => servers.push(part.to_owned()),
        }
    }
    let line = |(number, server): (u64, &String)| {
        let (server, id) = without_id(server);
        format!("server.{}={server}", id.unwrap_or(number))
    };
    (!list.contains('=') && servers.iter().filter(|server| server.contains(':')).count() > 1)
        .then(|| (1..).zip(&servers).map(line).collect())
}

fn without_id(server: &str) -> (&str, Option<u64>) {
    let split = server.rsplit_once("::").and_then(|(rest, id)| Some((rest, Some(id.parse().ok()?))));
    split.unwrap_or((server, None))
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_formats_keep_their_ids_roles_and_client_ports() {
        for (list, expected) in [
            ("a:1:2, 0.0.0.0:1:2,", "1=a:1:2 2=0.0.0.0:1:2"),
            ("a:1:2;[fd::1]:1:2:observer", "1=a:1:2 2=[fd::1]:1:2:observer"),
            ("a:1:2::4 b:1:2:observer::7", "4=a:1:2 7=b:1:2:observer"),
            ("a:1:2;2181::4,b:1:2;0.0.0.0:2182::5", "4=a:1:2;2181 5=b:1:2;0.0.0.0:2182"),
            ("a:2181;b:2181,c:2181", "1=a:2181 2=b:2181 3=c:2181"),
            ("a:1:2::1", ""),
            ("server.1=a:1:2 server.2=b:1:2", ""),
        ] {
            assert_eq!(
                super::lines(list).unwrap_or_default().join(" ").replace("server.", ""),
                expected,
                "{list}"
            );
        }
    }
}
