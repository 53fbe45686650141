//! Finds cycles in a graph of operations: the strongly connected components, and a short cycle in each.
//!
//! Invariant: nothing recurses, so a history may have any length.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// From -> to, between operations.
pub type Graph = BTreeMap<usize, Vec<usize>>;

/// A short cycle in each strongly connected component, through an edge of `through`. A component without such an edge gives none.
pub fn circles(graph: &Graph, through: &Graph) -> Vec<Vec<usize>> {
    let part = parts(graph);
    let mut done = BTreeSet::new();
    let mut out = Vec::new();
    for (from, to) in through.iter().flat_map(|(from, all)| all.iter().map(move |to| (*from, *to))) {
        let here = part.get(&from);
        if from != to && here == part.get(&to) && done.insert(here) {
            out.push(way(graph, to, from));
        }
    }
    out
}

/// The shortest way between two nodes.
fn way(graph: &Graph, from: usize, to: usize) -> Vec<usize> {
    let mut came_from = BTreeMap::from([(from, from)]);
    let mut queue = VecDeque::from([from]);
    while let Some(node) = queue.pop_front().filter(|n| *n != to) {
        for next in graph.get(&node).into_iter().flatten() {
            came_from.entry(*next).or_insert_with(|| {
                queue.push_back(*next);
                node
            });
        }
    }
    let mut way = vec![to];
    while let Some(before) = way.last().and_then(|n| came_from.get(n)).filter(|_| way.last() != Some(&from)) {
        way.push(*before);
    }
    way.reverse();
    way
}

/// The strongly connected component of each node, by Kosaraju's two passes.
fn parts(graph: &Graph) -> BTreeMap<usize, usize> {
    let mut back = Graph::new();
    for (from, to) in graph {
        back.entry(*from).or_default();
        to.iter().for_each(|t| back.entry(*t).or_default().push(*from));
    }
    let mut order = Vec::new();
    let mut seen = BTreeMap::new();
    for node in back.keys() {
        walk(graph, *node, *node, &mut seen, &mut order);
    }
    let mut part = BTreeMap::new();
    for node in order.into_iter().rev() {
        walk(&back, node, node, &mut part, &mut Vec::new());
    }
    part
}

/// Visits what can be reached from `start` and was not seen, marks it, and lists it in the order in which it is left.
fn walk(graph: &Graph, start: usize, mark: usize, seen: &mut BTreeMap<usize, usize>, left: &mut Vec<usize>) {
    if seen.contains_key(&start) {
        return;
    }
    seen.insert(start, mark);
    let edges = |n: usize| graph.get(&n).map(Vec::as_slice).unwrap_or_default();
    let mut path = vec![(start, 0)];
    while let Some((node, next)) = path.last_mut() {
        match edges(*node).get(*next) {
            Some(to) => {
                *next += 1;
                if !seen.contains_key(to) {
                    seen.insert(*to, mark);
                    path.push((*to, 0));
                }
            }
            None => {
                left.push(*node);
                path.pop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(edges: &[(usize, usize)]) -> Graph {
        let mut graph = Graph::new();
        edges.iter().for_each(|(from, to)| graph.entry(*from).or_default().push(*to));
        graph
    }

    fn found(edges: &[(usize, usize)]) -> Vec<Vec<usize>> {
        let graph = graph(edges);
        circles(&graph, &graph)
    }

    #[test]
    fn one_circle_of_each_part() {
        assert!(found(&[(1, 2), (2, 3), (1, 3)]).is_empty());
        assert!(found(&[(1, 1)]).is_empty(), "one operation is no circle");
        assert_eq!(found(&[(1, 2), (2, 1)]), [[2, 1]]);
        assert_eq!(found(&[(1, 2), (2, 3), (3, 1), (2, 1), (3, 4)]), [[2, 1]]);
        assert_eq!(found(&[(1, 2), (2, 1), (2, 5), (5, 6), (6, 7), (7, 5)]), [vec![2, 1], vec![6, 7, 5]]);
        // Two parts that only one edge joins, from the higher to the lower.
        assert_eq!(found(&[(8, 9), (9, 8), (8, 1), (1, 2), (2, 1)]), [[2, 1], [9, 8]]);
    }

    #[test]
    fn only_through_the_asked_edges() {
        let all = graph(&[(1, 2), (2, 1), (2, 3), (3, 4), (4, 2), (5, 6), (6, 5)]);
        assert_eq!(circles(&all, &graph(&[(3, 4)])), [[4, 2, 3]]);
        assert!(circles(&all, &graph(&[(2, 5)])).is_empty());
    }

    #[test]
    fn a_long_chain_needs_no_stack() {
        let mut edges: Vec<(usize, usize)> = (0..200_000).map(|i| (i, i + 1)).collect();
        assert!(found(&edges).is_empty());
        edges.push((200_000, 199_998));
        assert_eq!(found(&edges), [[199_999, 200_000, 199_998]]);
    }
}
