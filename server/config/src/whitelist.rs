//! The whitelist of four-letter words.

/// The words that are answered (`4lw.commands.whitelist`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Whitelist {
    All,
    Words(Vec<String>),
}

impl Whitelist {
    /// Parses words between commas; `*` anywhere allows all of them. `srvr` is always allowed, because ZooKeeper's
    /// `zkServer.sh status` uses it.
    pub fn parse(text: &str) -> Self {
        let words: Vec<String> = text.split(',').map(|word| word.trim().to_owned()).collect();
        if words.iter().any(|word| word == "*") { Self::All } else { Self::Words(words).with("srvr") }
    }

    pub fn allows(&self, word: &str) -> bool {
        match self {
            Self::All => true,
            Self::Words(words) => words.iter().any(|allowed| allowed == word),
        }
    }

    /// Adds `isro`. ZooKeeper does the same for read-only mode, whose clients look for a better server with this word.
    pub fn with_isro(self) -> Self {
        self.with("isro")
    }

    fn with(mut self, word: &str) -> Self {
        if let Self::Words(words) = &mut self
            && !words.iter().any(|known| known == word)
        {
            words.push(word.to_owned());
        }
        self
    }
}

/// The default whitelist has only `srvr`, as in ZooKeeper.
impl Default for Whitelist {
    fn default() -> Self {
        Self::Words(vec!["srvr".to_owned()])
    }
}
