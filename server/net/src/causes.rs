//! Formats an error with its causes. A log in JSON omits the causes of an error that is passed as `&dyn Error`.

use std::error::Error;
use std::iter::successors;

/// Returns the messages of an error and of all its causes, separated by colons. Omits a cause that an earlier message
/// contains.
pub fn chain(error: &dyn Error) -> String {
    let causes = successors(error.source(), |cause| (*cause).source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) { text } else { format!("{text}: {cause}") }
    })
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::tls::TlsError;

    #[test]
    fn a_logged_error_ends_with_its_cause() {
        let error = TlsError::Accept(io::Error::other("no key"));
        assert_eq!(chain(&error), format!("{error}: no key"));
    }

    #[test]
    fn a_cause_that_the_message_contains_is_not_repeated() {
        #[derive(Debug, thiserror::Error)]
        #[error("cannot connect ({0})")]
        struct Connect(#[source] io::Error);
        assert_eq!(chain(&Connect(io::Error::other("refused"))), "cannot connect (refused)");
    }
}
