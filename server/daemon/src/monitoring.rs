//! The reports of a server: four-letter words, HTTP, metrics and the queries of `zke`.

pub mod figures;
pub mod four_letter;
pub mod http;
pub(crate) mod insight;
pub mod metrics;
pub mod view;
