//! Chooses the connections to close when the member itself is in trouble. Pure.

use std::cmp::Reverse;

/// Returns the fewest of the `loads` that add up to `wanted`, or all of them. A load of 0 is never chosen.
pub fn largest<T>(mut loads: Vec<(T, u64)>, wanted: u64) -> Vec<T> {
    loads.sort_by_key(|(_, load)| Reverse(*load));
    let mut sum = 0;
    let is_needed = |(_, load): &(T, u64)| {
        sum += load;
        *load > 0 && sum - load < wanted
    };
    loads.into_iter().take_while(is_needed).map(|(owner, _)| owner).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_largest_loads_go_first_and_idle_connections_stay() {
        let chosen = |wanted| super::largest(vec![('a', 1), ('b', 0), ('c', 5), ('d', 3)], wanted);
        assert_eq!([0, 5, 6, 99].map(chosen).map(String::from_iter), ["", "c", "cd", "cda"]);
    }
}
