//! The confirmations of changes, each of which is shown once. The address of the page has only a random key, so a reload
//! or a bookmark confirms nothing.

use std::collections::VecDeque;

/// Maximum number of confirmations. A browser fetches its own at once, so only those of other programs accumulate.
const WAITING_MAX: usize = 64;

/// The keys and the sentences, oldest first.
#[derive(Default)]
pub struct Confirmations(VecDeque<(String, &'static str)>);

impl Confirmations {
    /// Returns the key.
    pub fn add(&mut self, sentence: &'static str) -> String {
        if self.0.len() == WAITING_MAX {
            self.0.pop_front();
        }
        let key = format!("{:x}", rand::random::<u64>());
        self.0.push_back((key.clone(), sentence));
        key
    }

    pub fn take(&mut self, key: &str) -> Option<&'static str> {
        let at = self.0.iter().position(|(other, _)| other == key)?;
        self.0.remove(at).map(|(_, sentence)| sentence)
    }
}
