//! Links between members that are blocked, in one direction or both, or that lose packets. Clients
//! can always reach all members.

use anyhow::Result;
use rand::seq::SliceRandom as _;

use crate::network::Side;
use crate::scene::Scene;

/// The duration of a partition: longer than an election, and sometimes longer than a session timeout.
const CUT_MS: std::ops::Range<u64> = 1_000..5_000;

/// The time for which nobody can call the leader. In most runs, it hands over meanwhile.
const UNCALLED_MS: std::ops::Range<u64> = 3_000..9_000;

/// The shape of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// The leader with the largest possible minority.
    LeaderInMinority,
    LeaderInMajority,
    /// Two halves that cannot reach each other, and one member that can reach both.
    Bridge,
    /// Each member can reach only two neighbours.
    Ring,
    LeaderOnlySends,
    LeaderOnlyHears,
}

const SHAPES: [Shape; 6] = [
    Shape::LeaderInMinority,
    Shape::LeaderInMajority,
    Shape::Bridge,
    Shape::Ring,
    Shape::LeaderOnlySends,
    Shape::LeaderOnlyHears,
];

/// T10: partitions the network in several ways.
pub fn cuts(scene: &mut Scene) -> Result<()> {
    let mut shapes = SHAPES;
    shapes.shuffle(&mut scene.random);
    for shape in shapes.into_iter().take(3) {
        let leader = scene.ensemble.leader()?;
        let mut order = scene.ensemble.others(leader);
        order.shuffle(&mut scene.random);
        order.insert(0, leader);
        let cut = |scene: &mut Scene| -> Result<()> {
            for (from, to) in cut_links(shape, &order) {
                scene.ensemble.network.cut(Side::Member(from), to)?;
            }
            Ok(())
        };
        scene
            .inject_temporarily(&format!("{shape:?}"), CUT_MS, cut, |scene| scene.ensemble.network.heal())?;
        scene.pause_ms(500..2_000);
    }
    let leader = scene.ensemble.leader()?;
    let block = |scene: &mut Scene| scene.ensemble.network.block_calls_to(leader);
    scene.inject_temporarily("the leader takes no calls", UNCALLED_MS, block, |scene| {
        scene.ensemble.network.heal()
    })
}

/// The pairs in which the first member cannot reach the second. The leader is first in `order`.
fn cut_links(shape: Shape, order: &[usize]) -> Vec<(usize, usize)> {
    let count = order.len();
    let minority = (count - 1) / 2;
    let majority = count - minority;
    let reaches = |from: usize, to: usize| match shape {
        Shape::LeaderInMinority => (from < minority) == (to < minority),
        Shape::LeaderInMajority => (from < majority) == (to < majority),
        Shape::Bridge => from == minority || to == minority || (from < minority) == (to < minority),
        Shape::Ring => (from + 1) % count == to || (to + 1) % count == from,
        Shape::LeaderOnlySends => to != 0,
        Shape::LeaderOnlyHears => from != 0,
    };
    let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
    pairs
        .filter(|(from, to)| from != to && !reaches(*from, *to))
        .map(|(from, to)| (order[from], order[to]))
        .collect()
}

/// T11: drops packets. TCP sends them again, so streams stop for 200 ms or more and then continue.
pub fn losses(scene: &mut Scene) -> Result<()> {
    for percent in [2, 10] {
        let lose = |scene: &mut Scene| {
            let network = &scene.ensemble.network;
            (0..scene.ensemble.len()).try_for_each(|to| network.lose(to, f64::from(percent) / 100.0))
        };
        scene.inject_temporarily(&format!("{percent} % of packets lost"), 4_000..6_000, lose, |scene| {
            scene.ensemble.network.heal()
        })?;
        scene.pause_ms(500..1_500);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shape_blocks_the_expected_links() {
        let five = [4, 0, 1, 2, 3];
        let cut = |shape, from, to| cut_links(shape, &five).contains(&(from, to));
        assert_eq!(cut_links(Shape::LeaderInMinority, &five).len(), 2 * 2 * 3);
        assert!(cut(Shape::LeaderInMinority, 4, 1) && !cut(Shape::LeaderInMinority, 4, 0));
        assert!(!cut(Shape::LeaderInMajority, 4, 1) && cut(Shape::LeaderInMajority, 2, 4));
        assert!((0..5).all(|other| !cut(Shape::Bridge, 1, other)) && cut(Shape::Bridge, 4, 3));
        assert_eq!(cut_links(Shape::Ring, &five).len(), 10);
        assert!(cut(Shape::LeaderOnlySends, 0, 4) && !cut(Shape::LeaderOnlySends, 4, 0));
        assert!(!cut(Shape::LeaderOnlyHears, 0, 4) && cut(Shape::LeaderOnlyHears, 4, 0));
        assert!(cut_links(Shape::Ring, &[0, 1, 2]).is_empty());
    }
}
