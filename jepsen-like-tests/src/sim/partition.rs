//! The shapes of partitions between nodes.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// Which links between nodes are cut. Clients still reach every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Partition {
    /// One node is cut off from the others. `None`: the leader.
    Alone(Option<u64>),
    /// One node hears nobody, but the others hear it.
    Deaf(u64),
    /// Nobody hears one node, but it hears the others.
    Mute(u64),
    /// One direction between two nodes is cut.
    OneWay(u64, u64),
    /// Every node reaches a majority, and with five nodes none reaches all. With three nodes only the link between the first
    /// and the last is cut, since otherwise no two nodes could talk.
    Ring(Vec<u64>),
    /// These nodes are cut off from the others.
    Group(Vec<u64>),
}

impl Partition {
    /// Draws a partition of `nodes`.
    pub(super) fn draw(rng: &mut ChaCha8Rng, nodes: &[u64]) -> Partition {
        let mut order = nodes.to_vec();
        for at in (1..order.len()).rev() {
            order.swap(at, rng.random_range(0..=at));
        }
        let one = order[0];
        let other = order[order.len() - 1];
        match rng.random_range(0..7) {
            0 | 1 => Partition::Alone(None),
            2 => Partition::Alone(Some(one)),
            3 => Partition::Deaf(one),
            4 => Partition::Mute(one),
            5 => Partition::OneWay(one, other),
            _ if order.len() > 3 && rng.random_bool(0.5) => {
                order.truncate(order.len() / 2);
                Partition::Group(order)
            }
            _ => Partition::Ring(order),
        }
    }

    /// The directions that are cut, from the first node to the second. `leader` is the present one.
    pub(super) fn cuts(&self, nodes: &[u64], leader: Option<u64>) -> Vec<(u64, u64)> {
        let is_cut = |from: u64, to: u64| match self {
            Partition::Alone(node) => {
                let alone = node.or(leader);
                alone == Some(from) || alone == Some(to)
            }
            Partition::Deaf(node) => to == *node,
            Partition::Mute(node) => from == *node,
            Partition::OneWay(sender, receiver) => (from, to) == (*sender, *receiver),
            Partition::Ring(order) => !are_near(order, from, to),
            Partition::Group(group) => group.contains(&from) != group.contains(&to),
        };
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
        pairs.filter(|(from, to)| from != to && is_cut(*from, *to)).collect()
    }

    /// Whether the leader is cut off, so that there is no service until the next election.
    pub(super) fn is_leader_alone(&self) -> bool {
        matches!(self, Partition::Alone(None))
    }
}

/// Whether the distance of two nodes on the ring is so small that each node has a majority within it.
fn are_near(ring: &[u64], one: u64, other: u64) -> bool {
    let position_of = |node: u64| ring.iter().position(|at| *at == node);
    let (Some(one), Some(other)) = (position_of(one), position_of(other)) else { return true };
    let apart = one.abs_diff(other);
    if ring.len() <= 3 {
        return apart <= 1;
    }
    let reach = (ring.len() / 2).div_ceil(2);
    apart.min(ring.len() - apart) <= reach
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_interleavings::seed;

    /// The number of nodes that a node can talk with in both directions, itself included.
    fn reached(cuts: &[(u64, u64)], nodes: &[u64], node: u64) -> usize {
        let talks = |other: &&u64| !cuts.contains(&(node, **other)) && !cuts.contains(&(**other, node));
        nodes.iter().filter(talks).count()
    }

    #[test]
    fn on_a_ring_every_node_reaches_a_majority_and_none_reaches_all() {
        for count in [5, 7] {
            let nodes: Vec<u64> = (1..=count).collect();
            let cuts = Partition::Ring(nodes.iter().rev().copied().collect()).cuts(&nodes, None);
            for node in &nodes {
                let reached = reached(&cuts, &nodes, *node);
                assert!(reached > nodes.len() / 2 && reached < nodes.len(), "{count} nodes: {reached}");
            }
        }
        let cuts = Partition::Ring(vec![2, 3, 1]).cuts(&[1, 2, 3], None);
        assert_eq!(cuts, [(1, 2), (2, 1)]);
    }

    #[test]
    fn each_shape_cuts_what_its_name_says() {
        let cuts = |partition: Partition| partition.cuts(&[1, 2, 3], Some(2));
        assert_eq!(cuts(Partition::Alone(None)), [(1, 2), (2, 1), (2, 3), (3, 2)]);
        assert_eq!(cuts(Partition::Alone(Some(1))), [(1, 2), (1, 3), (2, 1), (3, 1)]);
        assert_eq!(cuts(Partition::Deaf(1)), [(2, 1), (3, 1)]);
        assert_eq!(cuts(Partition::Mute(1)), [(1, 2), (1, 3)]);
        assert_eq!(cuts(Partition::OneWay(1, 3)), [(1, 3)]);
        assert_eq!(cuts(Partition::Group(vec![1])), cuts(Partition::Alone(Some(1))));
    }

    #[test]
    fn every_drawn_partition_cuts_something() {
        let mut rng = seed::stream(1, "partition", 0);
        for nodes in [&[1, 2, 3][..], &[1, 2, 3, 4, 5]] {
            for _ in 0..100 {
                let partition = Partition::draw(&mut rng, nodes);
                assert!(!partition.cuts(nodes, Some(1)).is_empty(), "{partition:?}");
            }
        }
    }
}
