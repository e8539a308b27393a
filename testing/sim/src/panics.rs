//! Records panics of simulated tasks. The runtime catches them, and nobody awaits most tasks.
//!
//! A whole run uses one thread, so the thread identifies the run.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;

thread_local! {
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Begins to record the panics of this thread, and forgets earlier ones.
pub(crate) fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            FIRST.set(FIRST.take().or_else(|| Some(panic.to_string())));
            print(panic);
        }));
    });
    FIRST.set(None);
}

/// Fails the run if one of its tasks has panicked.
pub(crate) fn expect_none() {
    if let Some(first) = FIRST.take() {
        panic!("a task {first}");
    }
}
