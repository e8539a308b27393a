//! Turns a principal into the id of the scheme `sasl`, as ZooKeeper's `KerberosName` does. Pure.

use regex::Regex;

use super::Kerberos;

#[derive(Debug)]
pub struct Names {
    rules: Vec<Rule>,
    removes_host: bool,
    removes_realm: bool,
}

#[derive(Debug)]
enum Rule {
    /// The first component, for the default realm only.
    Default,
    /// `RULE:[components:format](filter)s/from/to/g`. In the format, `$0` is the realm.
    Custom { components: usize, format: String, filter: Option<Regex>, substitution: Option<Substitution> },
}

#[derive(Debug)]
struct Substitution {
    from: Regex,
    to: String,
    is_global: bool,
}

impl Names {
    pub fn new(settings: &Kerberos) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), settings.rules.as_deref().unwrap_or("DEFAULT").trim());
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest).ok_or_else(|| {
                format!("the rule at {rest:?} is invalid: write DEFAULT or RULE:[n:format](regex)s/from/to/")
            })?;
            rules.push(rule);
            rest = after.trim_start();
        }
        Ok(Self { rules, removes_host: settings.removes_host, removes_realm: settings.removes_realm })
    }

    /// A principal for which the rules give no simple name stays whole, so it cannot become a user of another realm.
    pub fn identity(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        let (name, realm) = principal.split_once('@').unwrap_or((principal, ""));
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        if name == "WELLKNOWN/ANONYMOUS" || parts.len() > 3 || parts.contains(&"") || principal.contains('\\')
        {
            return Err(format!(
                "the principal {principal:?} is anonymous, or is not NAME@REALM or NAME/HOST@REALM"
            ));
        }
        let short = self.rules.iter().find_map(|rule| rule.apply(&parts, default_realm));
        let Some(mut id) = short.filter(|short| !short.is_empty() && !short.contains(['/', '@'])) else {
            return Ok(principal.to_owned());
        };
        if let Some(host) = parts.get(2).filter(|_| !self.removes_host) {
            id.extend(["/", host]);
        }
        if !self.removes_realm {
            id.extend(["@", realm]);
        }
        Ok(id)
    }
}

impl Rule {
    /// Returns the first rule, and the text after it.
    fn parse(text: &str) -> Option<(Self, &str)> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Some((Self::Default, rest));
        }
        let (head, mut rest) = text.strip_prefix("RULE:[")?.split_once(']')?;
        let (components, format) = head.split_once(':')?;
        let components = usize::from(components.parse::<u8>().ok()?);
        expand(format, &vec![""; components + 1])?;
        let (mut filter, mut substitution) = (None, None);
        if let Some(inner) = rest.strip_prefix('(') {
            let (pattern, after) = inner.split_once(')')?;
            (filter, rest) = (Some(Regex::new(&format!("^(?:{pattern})$")).ok()?), after);
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (from, after) = inner.split_once('/')?;
            let (to, after) = after.split_once('/')?;
            let from = Regex::new(from).ok()?;
            expand(to, &vec![""; from.captures_len()])?;
            rest = after.strip_prefix('g').unwrap_or(after);
            substitution = Some(Substitution { from, to: to.to_owned(), is_global: rest != after });
        }
        Some((Self::Custom { components, format: format.to_owned(), filter, substitution }, rest))
    }

    /// `parts` are the realm and the components.
    fn apply(&self, parts: &[&str], default_realm: &str) -> Option<String> {
        let Self::Custom { components, format, filter, substitution } = self else {
            return (parts[0] == default_realm).then(|| parts[1].to_owned());
        };
        let name = expand(format, parts)
            .filter(|name| parts.len() == components + 1 && filter.iter().all(|it| it.is_match(name)))?;
        let Some(Substitution { from, to, is_global }) = substitution else { return Some(name) };
        let replaced = from.replacen(&name, usize::from(!is_global), |groups: &regex::Captures<'_>| {
            let groups: Vec<_> =
                groups.iter().map(|group| group.map_or("", |group| group.as_str())).collect();
            expand(to, &groups).unwrap_or_default()
        });
        Some(replaced.into_owned())
    }
}

/// Replaces `$0` to `$9`. `None` if there is no such value.
fn expand(template: &str, values: &[&str]) -> Option<String> {
    let (mut text, mut letters) = (String::new(), template.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '$' => text.push_str(values.get(letters.next()?.to_digit(10)? as usize)?),
            '\\' => text.push(letters.next()?),
            _ => text.push(letter),
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(rules: &str) -> Result<Names, String> {
        Names::new(&Kerberos {
            rules: Some(rules.to_owned()),
            removes_host: true,
            removes_realm: true,
            ..Kerberos::default()
        })
    }

    #[test]
    fn the_first_matching_rule_gives_the_identity() {
        for (rules, principal, expected) in [
            ("DEFAULT", "hbase/h@A", Some("hbase")),
            ("DEFAULT", "hbase/h@B", Some("hbase/h@B")),
            ("DEFAULT", r"hbase\/h@A", None),
            ("DEFAULT", "a/b/c@A", None),
            ("DEFAULT", "WELLKNOWN/ANONYMOUS@A", None),
            ("RULE:[2:$1@$0](.*@B)s/@.*// DEFAULT", "hbase/h@B", Some("hbase")),
            ("RULE:[2:$1@$0](.*@B)s/@.*// DEFAULT", "hbase/h@BAD", Some("hbase/h@BAD")),
            ("RULE:[1:x]RULE:[2:$2]s/(.)-/$1x/g", "a/b-c-d@A", Some("bxcxd")),
            ("RULE:[1:$1]s/a//", "banana@A", Some("bnana")),
            ("RULE:[1:admin@$0] DEFAULT", "a@A", Some("a@A")),
        ] {
            assert_eq!(names(rules).unwrap().identity(principal, "A").ok().as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn a_rule_that_cannot_work_is_refused() {
        for rules in ["default", "RULE:[1:$2]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/$1/", "RULE:[1:$1]s/a/b/L"]
        {
            assert!(names(rules).is_err(), "{rules}");
        }
    }
}
