//! The logins of this process, each with the random token that its browser has in a cookie.
//!
//! Logins contain credentials, not identities: a password changed on the server ends the login.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use subtle::ConstantTimeEq as _;
use zke_front::login::Login;

/// Maximum number of logins, far above normal use. One more login evicts the oldest of the account that has the most,
/// so a flood evicts its own logins.
const LOGINS_MAX: usize = 256;
/// The lifetime of a login: one working day.
const LIFETIME: Duration = Duration::from_secs(8 * 3_600);
/// The time between two checks of all logins. The files with the users are read at most once a second.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The active logins, oldest first.
#[derive(Default)]
pub struct Logins(VecDeque<Entry>);

struct Entry {
    token: u128,
    begun: Instant,
    login: Login,
    /// The user, if the server has verified the password. Anybody can invent the other logins, so they count as one
    /// account.
    account: Option<String>,
}

impl Entry {
    fn has(&self, token: u128) -> bool {
        self.token.to_ne_bytes().ct_eq(&token.to_ne_bytes()).into()
    }
}

impl Logins {
    pub fn add(&mut self, token: u128, login: Login, account: Option<String>, now: Instant) {
        let count = |of: &Entry| self.0.iter().filter(|entry| entry.account == of.account).count();
        if self.0.len() == LOGINS_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|entry| Reverse(count(entry)))
        {
            self.remove(oldest.token);
        }
        self.0.push_back(Entry { token, begun: now, login, account });
    }

    pub fn find(&mut self, token: u128, now: Instant) -> Option<Login> {
        self.0.retain(|entry| now.duration_since(entry.begun) < LIFETIME);
        self.0.iter().find(|entry| entry.has(token)).map(|entry| entry.login.clone())
    }

    pub fn tokens(&self) -> Vec<u128> {
        self.0.iter().map(|entry| entry.token).collect()
    }

    /// Whether the server verified the password when this login began.
    pub fn was_verified(&self, token: u128) -> bool {
        self.0.iter().any(|entry| entry.has(token) && entry.account.is_some())
    }

    pub fn remove(&mut self, token: u128) {
        self.0.retain(|entry| !entry.has(token));
    }
}

#[cfg(test)]
mod tests {
    use zke_front::auth::secret::Secret;
    use zke_front::login::Scheme;

    use super::*;

    #[test]
    fn a_login_expires_after_its_lifetime_and_a_flood_evicts_its_own_oldest_login() {
        let (mut logins, now) = (Logins::default(), Instant::now());
        for token in 0..=LOGINS_MAX as u128 {
            let login = Login { scheme: Scheme::Digest, user: token.to_string(), password: Secret::new("") };
            logins.add(token, login, (token == 0).then(|| "super".to_owned()), now);
        }
        assert!(logins.find(0, now).is_some());
        assert!(logins.find(1, now).is_none());
        assert_eq!(logins.find(7, now + LIFETIME / 2).unwrap().user, "7");
        assert!(logins.find(7, now + LIFETIME).is_none());
    }
}
