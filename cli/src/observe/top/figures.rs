//! The figures of a row, of which each may be unknown. A sum with an unknown part is unknown. Pure.

use serde::Serialize;
use zke_admin::usage::Usage;

use super::sums::Figure;

/// The fields of [`Usage`], in its order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    pub requests: Option<u64>,
    pub bytes: Option<u64>,
    pub errors: Option<u64>,
    pub connections: Option<u64>,
    pub watches: Option<u64>,
    pub new_connections: Option<u64>,
}

impl From<Usage> for Figures {
    fn from(usage: Usage) -> Self {
        Self::of(usage.figures().map(Some))
    }
}

impl Figures {
    pub fn of_requests(requests: u64) -> Self {
        Self { requests: Some(requests), ..Self::default() }
    }

    pub fn get(self, figure: Figure) -> Option<u64> {
        self.all()[figure as usize]
    }

    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self::of(std::array::from_fn(|figure| Some(with(self.all()[figure]?, other.all()[figure]?))))
    }

    fn of([requests, bytes, errors, connections, watches, new_connections]: [Option<u64>; 6]) -> Self {
        Self { requests, bytes, errors, connections, watches, new_connections }
    }

    fn all(self) -> [Option<u64>; 6] {
        [self.requests, self.bytes, self.errors, self.connections, self.watches, self.new_connections]
    }
}
