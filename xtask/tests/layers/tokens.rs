//! Splits Rust code into words and punctuation, without comments and literals of text.

pub fn split(mut source: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = source.chars().next() {
        if let Some(rest) = after_comment(source).or_else(|| after_literal(source)) {
            source = rest;
            continue;
        }
        let word_len = source.len() - source.trim_start_matches(is_of_word).len();
        let len = if source.starts_with("::") { 2 } else { word_len.max(first.len_utf8()) };
        if !first.is_whitespace() {
            tokens.push(&source[..len]);
        }
        source = &source[len..];
    }
    tokens
}

pub fn is_of_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Returns the tokens after the item at the start, which ends with a semicolon or a block.
pub fn after_item<'a>(tokens: &'a [&'a str]) -> &'a [&'a str] {
    let mut depth = 0;
    let last = tokens.iter().position(|token| {
        depth += i32::from(matches!(*token, "{" | "(" | "[")) - i32::from(matches!(*token, "}" | ")" | "]"));
        depth == 0 && matches!(*token, ";" | "}")
    });
    &tokens[last.expect("each item has an end") + 1..]
}

fn after_comment(source: &str) -> Option<&str> {
    let (_, end) = [("//", "\n"), ("/*", "*/")].into_iter().find(|(start, _)| source.starts_with(start))?;
    Some(source.split_once(end).map_or("", |(_, rest)| rest))
}

fn after_literal(source: &str) -> Option<&str> {
    if let Some(raw) = ["r", "br", "cr"].iter().find_map(|prefix| source.strip_prefix(prefix)) {
        let (hashes, text) = raw.split_at(raw.find(|letter| letter != '#')?);
        return Some(text.strip_prefix('"')?.split_once(&format!("\"{hashes}"))?.1);
    }
    let mut letters = source.chars();
    let quote = letters.next().filter(|first| matches!(first, '"' | '\''))?;
    let is_lifetime = quote == '\'' && !source.starts_with("'\\") && source.chars().nth(2) != Some('\'');
    if is_lifetime {
        return None;
    }
    loop {
        match letters.next()? {
            '\\' => drop(letters.next()),
            letter if letter == quote => return Some(letters.as_str()),
            _ => {}
        }
    }
}
