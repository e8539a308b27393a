//! The settings that change while a managed member runs. The operator writes them into the `dynamicConfigFile`.

use std::num::NonZeroU32;

use tracing_subscriber::EnvFilter;

use crate::settings::Settings;
use crate::whitelist::Whitelist;
use crate::zoo_cfg::read_limit;
use crate::{Config, ConfigError};

/// The settings that change without a restart. Each field has the meaning of the same field in [`Config`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Live {
    pub log_filter: Option<String>,
    pub max_client_cnxns: Option<NonZeroU32>,
    pub four_letter_words: Whitelist,
}

impl Live {
    pub fn at_start(config: &Config) -> Self {
        let Config { log_filter, max_client_cnxns, four_letter_words, .. } = config.clone();
        Self { log_filter, max_client_cnxns, four_letter_words }
    }

    pub fn take(settings: &mut Settings, options: &crate::options::Options) -> Result<Self, ConfigError> {
        let words = settings.take("4lw.commands.whitelist");
        let words = words.map_or_else(Whitelist::default, |setting| Whitelist::parse(&setting.value));
        Ok(Self {
            log_filter: settings.take_as("zke.logFilter", |setting| {
                let filter = EnvFilter::try_new(&setting.value);
                filter.map(|_| setting.value.clone()).map_err(|error| setting.refused(error))
            })?,
            max_client_cnxns: settings.take_as("maxClientCnxns", read_limit)?.unwrap_or(NonZeroU32::new(60)),
            four_letter_words: if options.read_only_mode { words.with_isro() } else { words },
        })
    }
}
