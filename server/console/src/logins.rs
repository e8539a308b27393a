//! The logins of this process, each with the random token that its browser has in a cookie.
//!
//! Logins contain credentials, not identities: a password changed on the server stops working at the next page.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use subtle::ConstantTimeEq as _;
use zke_front::login::Login;

/// Maximum number of logins, far above normal use. One more login evicts the oldest.
const LOGINS_MAX: usize = 256;
/// The lifetime of a login: one working day.
const LIFETIME: Duration = Duration::from_secs(8 * 3_600);

/// The active logins, oldest first.
#[derive(Default)]
pub struct Logins(VecDeque<Entry>);

struct Entry {
    token: u128,
    begun: Instant,
    login: Login,
}

impl Entry {
    fn has(&self, token: u128) -> bool {
        self.token.to_ne_bytes().ct_eq(&token.to_ne_bytes()).into()
    }
}

impl Logins {
    pub fn add(&mut self, token: u128, login: Login, now: Instant) {
        if self.0.len() == LOGINS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Entry { token, begun: now, login });
    }

    pub fn find(&mut self, token: u128, now: Instant) -> Option<Login> {
        self.0.retain(|entry| now.duration_since(entry.begun) < LIFETIME);
        self.0.iter().find(|entry| entry.has(token)).map(|entry| entry.login.clone())
    }

    pub fn remove(&mut self, token: u128) {
        self.0.retain(|entry| !entry.has(token));
    }
}

#[cfg(test)]
mod tests {
    use zke_front::login::Scheme;
    use zke_front::secret::Secret;

    use super::*;

    #[test]
    fn a_login_expires_after_its_lifetime_and_the_oldest_is_evicted_at_the_limit() {
        let (mut logins, now) = (Logins::default(), Instant::now());
        for token in 0..=LOGINS_MAX as u128 {
            let login = Login { scheme: Scheme::Digest, user: token.to_string(), password: Secret::new("") };
            logins.add(token, login, now);
        }
        assert!(logins.find(0, now).is_none());
        assert_eq!(logins.find(7, now + LIFETIME / 2).unwrap().user, "7");
        assert!(logins.find(7, now + LIFETIME).is_none());
    }
}
