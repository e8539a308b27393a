//! The part of a JAAS file that servers of ZooKeeper use: the users of SASL DIGEST-MD5, with their passwords, and the
//! keytab for Kerberos.
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_alice="her password"
//!     user_bob="his password";
//! };
//! ```
//!
//! The grammar is that of Java's `ConfigFile`: words, strings in double quotes with backslash escapes, comments of C++.
//! A single slash also begins a comment.
//! A message about a file names the line and never quotes it, because it may contain a password.

use std::iter::{Peekable, once};
use std::path::PathBuf;
use std::str::Chars;

use zke_config::java_options::has_placeholder;
use zke_front::auth::config::Users;
use zke_front::auth::secret::Secret;

use crate::files::text_file::{BYTE_ORDER_MARK, is_space};

/// The modules whose options `user_NAME` are read. ZooKeeper only takes the options, so Kafka's modules work there too.
const WITH_USERS: [&str; 3] = ["DigestLoginModule", "PlainLoginModule", "ScramLoginModule"];
const KERBEROS: &str = "Krb5LoginModule";

/// Why the file cannot be used; lines count from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    #[error("line {line}: expected {expected}")]
    Syntax { line: usize, expected: &'static str },
    #[error("line {line}: Kerberos needs the option keyTab: write the path of the file, without ${{...}}")]
    NoKeytab { line: usize },
    #[error("line {line}: this login module is not supported: use DigestLoginModule or Krb5LoginModule")]
    UnknownModule { line: usize },
    #[error(
        "line {line}: a password contains ${{...}}, and zkd does not expand properties: write the password itself"
    )]
    Placeholder { line: usize },
}

/// Returns the users of `section`, or `None` if the file has no such section. ZooKeeper then does not offer SASL.
///
/// # Errors
/// [`JaasError`] if the syntax is wrong, if the section has an unknown module, or if a password
/// contains a placeholder.
pub fn users(text: &str, section: &str) -> Result<Option<Users>, JaasError> {
    modules_of(text, section)?
        .map(|modules| modules.into_iter().try_fold(Users::new(), add_users))
        .transpose()
}

/// Returns the keytab of the first Kerberos module in `section`, if there is one.
///
/// # Errors
/// [`JaasError`] if the syntax is wrong, or the module names no keytab.
pub fn keytab(text: &str, section: &str) -> Result<Option<PathBuf>, JaasError> {
    let mut modules = modules_of(text, section)?.into_iter().flatten();
    let Some(module) = modules.find(|module| module.class.ends_with(KERBEROS)) else { return Ok(None) };
    let option = module.options.iter().rfind(|(_, name, path)| name == "keyTab" && !path.contains("${"));
    let (.., path) = option.ok_or(JaasError::NoKeytab { line: module.line })?;
    Ok(Some(path.trim_start_matches("file:").trim_start_matches("FILE:").into()))
}

fn modules_of(text: &str, section: &str) -> Result<Option<Vec<Module>>, JaasError> {
    let mut tokens = Tokens { chars: text.chars().peekable(), line: 1 };
    let mut found = None;
    while let Some(name) = tokens.next()? {
        let Token::Text(name) = name else { return tokens.expected("the name of a section") };
        let modules = modules(&mut tokens)?;
        if name == section && found.is_none() {
            found = Some(modules);
        }
    }
    Ok(found)
}

/// One login module of a section.
struct Module {
    line: usize,
    class: String,
    /// The line, the name and the value of each option.
    options: Vec<(usize, String, String)>,
    /// The lines of the passwords that begin with a single quote instead of a double quote.
    single_quoted: Vec<usize>,
}

fn add_users(mut users: Users, module: Module) -> Result<Users, JaasError> {
    let line = module.line;
    match module.class.rsplit('.').next() {
        Some(class) if WITH_USERS.contains(&class) => {}
        Some(KERBEROS) => return Ok(users),
        _ => return Err(JaasError::UnknownModule { line }),
    }
    let has = |prefix| module.options.iter().any(|(_, name, _)| name.starts_with(prefix));
    if has("username") && !has("user_") {
        tracing::warn!(
            line,
            "username and password in the JAAS file define no user: write user_NAME=\"PASSWORD\""
        );
    }
    for line in module.single_quoted {
        tracing::warn!(line, "the single quotes in the JAAS file are part of the password: write \" instead");
    }
    for (line, name, value) in module.options {
        let Some(user) = name.strip_prefix("user_") else { continue };
        // Java replaces `${name}` with a system property. The placeholder is not secret, so it must not be the password.
        if has_placeholder(&value) {
            return Err(JaasError::Placeholder { line });
        }
        if [user, &value].iter().any(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
            tracing::warn!(
                line,
                "a user or a password in the JAAS file is not UTF-8, so its invalid bytes count as U+FFFD, as in \
                 ZooKeeper: save the file as UTF-8, for the clients too"
            );
        }
        if value.starts_with(['“', '”', '„']) {
            tracing::warn!(
                line,
                "the typographic quotes in the JAAS file are part of the password: write \" instead"
            );
        }
        users.insert(user.to_owned(), Secret::new(value));
    }
    Ok(users)
}

/// Parses the modules of a section, from the opening brace after its name to the semicolon after the closing brace.
fn modules(tokens: &mut Tokens<'_>) -> Result<Vec<Module>, JaasError> {
    tokens.expect('{', "an opening brace after a section's name")?;
    let mut modules = Vec::new();
    loop {
        match tokens.next()? {
            Some(Token::Text(class)) => modules.push(module(tokens, class)?),
            Some(Token::Sign('}')) => break,
            _ => return tokens.expected("a login module's class or a closing brace"),
        }
    }
    tokens.expect(';', "a semicolon after a section")?;
    Ok(modules)
}

fn module(tokens: &mut Tokens<'_>, class: String) -> Result<Module, JaasError> {
    let line = tokens.line;
    let flags = ["required", "requisite", "sufficient", "optional"];
    match tokens.next()? {
        Some(Token::Text(flag)) if flags.iter().any(|known| flag.eq_ignore_ascii_case(known)) => {}
        _ => {
            return tokens
                .expected("required, requisite, sufficient or optional after a login module's class");
        }
    }
    let (mut options, mut single_quoted) = (Vec::new(), Vec::new());
    loop {
        match tokens.next()? {
            Some(Token::Sign(';')) => return Ok(Module { line, class, options, single_quoted }),
            Some(Token::Text(name)) => {
                // A space in single quotes ends the value, so the rest of it looks like a name.
                let expected = match single_quoted.last() == Some(&tokens.line) {
                    true => "double quotes around the value, not single quotes",
                    false => "an equals sign after an option's name",
                };
                tokens.expect('=', expected)?;
                tokens.skip_space_and_comments()?;
                if name.starts_with("user_") && matches!(tokens.chars.peek(), Some('\'' | '‘' | '’')) {
                    single_quoted.push(tokens.line);
                }
                let Some(Token::Text(value)) = tokens.next()? else {
                    return tokens.expected("an option's value, in quotes");
                };
                options.push((tokens.line, name, value));
            }
            _ => return tokens.expected("an option, or a semicolon after a login module"),
        }
    }
}

enum Token {
    Text(String),
    Sign(char),
}

struct Tokens<'a> {
    chars: Peekable<Chars<'a>>,
    line: usize,
}

impl Tokens<'_> {
    /// Returns the next token; `None` at the end of the file.
    fn next(&mut self) -> Result<Option<Token>, JaasError> {
        self.skip_space_and_comments()?;
        let Some(first) = self.take() else { return Ok(None) };
        match first {
            '{' | '}' | ';' | '=' => Ok(Some(Token::Sign(first))),
            '"' => self.quoted().map(Some),
            first => {
                let mut word = String::from(first);
                while let Some(c) = self.chars.next_if(|c| !c.is_whitespace() && !"{};=\"/".contains(*c)) {
                    word.push(c);
                }
                Ok(Some(Token::Text(word)))
            }
        }
    }

    fn expect(&mut self, sign: char, expected: &'static str) -> Result<(), JaasError> {
        match self.next()? {
            Some(Token::Sign(found)) if found == sign => Ok(()),
            _ => self.expected(expected),
        }
    }

    fn expected<T>(&self, expected: &'static str) -> Result<T, JaasError> {
        Err(JaasError::Syntax { line: self.line, expected })
    }

    fn quoted(&mut self) -> Result<Token, JaasError> {
        let mut text = String::new();
        loop {
            match self.chars.next_if(|c| !matches!(c, '\n' | '\r')) {
                Some('"') => return Ok(Token::Text(text)),
                Some('\\') => match self.take() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    Some('a') => text.push('\u{7}'),
                    Some('b') => text.push('\u{8}'),
                    Some('v') => text.push('\u{b}'),
                    Some('f') => text.push('\u{c}'),
                    Some(first @ '0'..='7') => text.push(self.octal(first)),
                    Some(other) => text.push(other),
                    None => return self.expected("a closing quote"),
                },
                None => return self.expected("a closing quote on the same line"),
                Some(other) => text.push(other),
            }
        }
    }

    /// Reads the rest of an octal escape, which is at most `\377`.
    fn octal(&mut self, first: char) -> char {
        let digits_left = if first <= '3' { 2 } else { 1 };
        let rest = (0..digits_left).map_while(|_| self.chars.next_if(|c| c.is_digit(8)));
        let code =
            once(first).chain(rest).filter_map(|c| c.to_digit(8)).fold(0, |code, digit| code * 8 + digit);
        char::from_u32(code).unwrap_or_default()
    }

    fn skip_space_and_comments(&mut self) -> Result<(), JaasError> {
        loop {
            let mut ahead = self.chars.clone();
            match (ahead.next(), ahead.next()) {
                // Files that were joined have byte order marks between their sections.
                (Some(c), _) if is_space(c) || c == BYTE_ORDER_MARK => {
                    self.take();
                }
                (Some('/'), Some('*')) => {
                    let mut before = ' ';
                    self.take();
                    self.take();
                    loop {
                        match self.take() {
                            Some('/') if before == '*' => break,
                            Some(c) => before = c,
                            None => return self.expected("the end of a comment"),
                        }
                    }
                }
                (Some('/'), _) => while self.take().is_some_and(|c| c != '\n' && c != '\r') {},
                _ => return Ok(()),
            }
        }
    }

    fn take(&mut self) -> Option<char> {
        let c = self.chars.next()?;
        if c == '\n' || c == '\r' && self.chars.peek() != Some(&'\n') {
            self.line += 1;
        }
        Some(c)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_quote_is_reported_in_its_own_line() {
        let error = users("Server {\nDigestLoginModule required user_a=\"open;\n};", "Server").err().unwrap();
        assert_eq!(error.to_string(), "line 2: expected a closing quote on the same line");
    }

    fn names(text: &str) -> Option<Vec<String>> {
        let users = users(text, "Server").expect("a valid file")?;
        let mut names: Vec<_> =
            users.into_iter().map(|(user, password)| format!("{user}:{}", password.reveal())).collect();
        names.sort();
        Some(names)
    }

    #[test]
    fn users_of_the_section_are_read() {
        let text = "// users\nClient { a.DigestLoginModule required username=\"x\" password=\"y\"; };\n\
                    Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n\
                    user_super=\"super_secret\" /* and\n more */ user_al=\"a \\\"b\\\\;{\" user_word=plain;\n};";
        let expected = ["al:a \"b\\;{", "super:super_secret", "word:plain"];
        assert_eq!(names(text), Some(expected.map(str::to_owned).to_vec()));
    }

    #[test]
    fn kafkas_modules_give_their_users_but_not_their_own_login() {
        for module in ["plain.PlainLoginModule", "scram.ScramLoginModule"] {
            let text = format!(
                "Server {{ org.apache.kafka.common.security.{module} required username=a password=b user_c=d; }};"
            );
            assert_eq!(names(&text), Some(vec!["c:d".to_owned()]));
        }
    }

    #[test]
    fn line_ends_and_byte_order_marks_change_neither_users_nor_line_numbers() {
        let text = "Client { A required; };\n\u{feff}// users\nServer { DigestLoginModule required // first\n\
                    user_a=\" \u{feff}e\u{301}\\r\"\nuser_b=word\n; };\n\u{1a}";
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            assert_eq!(names(&text).expect("a section"), ["a: \u{feff}e\u{301}\r", "b:word"], "{end:?}");
            let error = users(&text.replace("=word", " word"), "Server").err();
            assert!(matches!(error, Some(JaasError::Syntax { line: 5, .. })), "{end:?}: {error:?}");
        }
    }

    #[test]
    fn a_placeholder_is_never_a_password() {
        let file =
            |password: &str| ["Server { DigestLoginModule required\nuser_a=\"", password, "\"; };"].concat();
        for password in ["${admin.password}", "a${b.c}d", "${{a}}${b}"] {
            assert_eq!(users(&file(password), "Server").err(), Some(JaasError::Placeholder { line: 2 }));
        }
        for password in ["}$a${", "${{a}}", "${{a}"] {
            assert_eq!(names(&file(password)), Some(vec![format!("a:{password}")]));
        }
        assert_eq!(names(&file("${b.c}").replace("Server", "Other")), None);
    }

    #[test]
    fn without_the_section_there_is_no_sasl() {
        assert_eq!(names(""), None);
        assert_eq!(names("Client { DigestLoginModule required; };"), None);
        assert_eq!(names("Server { DigestLoginModule required; };"), Some(vec![]));
    }

    #[test]
    fn a_section_has_a_keytab_beside_its_users() {
        let text = r#"Server { a.Krb5LoginModule required keyTab="file:/k"; DigestLoginModule required user_a=b; };"#;
        assert_eq!(
            (keytab(text, "Server"), names(text)),
            (Ok(Some("/k".into())), Some(vec!["a:b".to_owned()]))
        );
        assert_eq!(keytab(text, "Other"), Ok(None));
        assert_eq!(keytab(&text.replace("/k", "${k}"), "Server"), Err(JaasError::NoKeytab { line: 1 }));
    }

    #[test]
    fn malformed_files_are_refused_without_quoting_secrets() {
        let refused = |text: &str| users(text, "Server").expect_err("no users").to_string();
        assert!(refused("Server { my.Module required; };").contains("use DigestLoginModule"));
        for text in [
            "Server",
            "Server {",
            "Server { DigestLoginModule hunter2; };",
            "Server { DigestLoginModule required user_a=\"hunter2; };",
            "Server { DigestLoginModule required user_a \"hunter2\"; };",
            "Server { DigestLoginModule required user_a=\"hunter2\" };",
            "Server { DigestLoginModule required user_a=\"hunter2\"; }",
            "\"hunter2",
            "/* hunter2",
        ] {
            let message = refused(text);
            assert!(message.starts_with("line 1: expected") && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn escapes_and_comments_are_those_of_java() {
        let text = r#"/ a comment
            Server { DigestLoginModule required user_a="p\123a\b\f\477\18" user_b=word// a comment
            ; };"#;
        let expected = ["a:pSa\u{8}\u{c}'7\u{1}8", "b:word"];
        assert_eq!(names(text), Some(expected.map(str::to_owned).to_vec()));
    }
}
