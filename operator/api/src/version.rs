//! The oldest version of zkd that this release runs. Pure.

/// The release before this one.
// For 0.6.0: the message of the chart `zke` and the manual name it too.
pub const OLDEST: &str = "0.6.0";

/// Returns the numbers by which versions are ordered.
pub fn numbers(version: &str) -> Vec<u64> {
    version.split(['.', '-']).take(3).map_while(|number| number.parse().ok()).collect()
}

/// Whether this is a release before [`OLDEST`]. A text that is no version, such as `nightly`, is not.
pub fn is_too_old(version: &str) -> bool {
    let found = numbers(version);
    found.len() == 3 && found < numbers(OLDEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_release_before_the_oldest_one_is_too_old() {
        for old in ["0.1.0", "0.5.12", "0.5.0-kerberos"] {
            assert!(is_too_old(old), "{old}");
        }
        for other in [OLDEST, &format!("{OLDEST}-rc.1"), "0.99.0", "1.0.0", "nightly", ""] {
            assert!(!is_too_old(other), "{other}");
        }
    }
}
