//! Tests of the assignors: complete, balanced, sticky, whatever members and topics do.

use super::*;
use proptest::prelude::*;

fn topic(n: u8) -> Uuid {
    Uuid([n; 16])
}

/// Members with the topics that each wants, and sizes of topics.
type World = (BTreeMap<String, BTreeSet<u8>>, BTreeMap<u8, i32>);

fn run(
    assignor: Assignor,
    (members, topics): &World,
    before: &BTreeMap<String, Parts>,
) -> BTreeMap<String, Parts> {
    let wanted = Wanted {
        members: members
            .iter()
            .map(|(m, ts)| {
                (m.as_str(), ts.iter().filter(|t| topics.contains_key(t)).map(|t| topic(*t)).collect())
            })
            .collect(),
        topics: topics
            .iter()
            .filter(|(t, _)| members.values().any(|ts| ts.contains(t)))
            .map(|(t, n)| (topic(*t), *n))
            .collect(),
        before: before.iter().map(|(m, p)| (m.as_str(), p)).collect(),
    };
    assign(assignor, &wanted).into_iter().map(|(m, p)| (m.to_string(), p)).collect()
}

fn check_complete((members, topics): &World, out: &BTreeMap<String, Parts>) {
    let mut owners: BTreeMap<(Uuid, i32), &str> = BTreeMap::new();
    for (m, parts) in out {
        for p in parts.all() {
            assert!(members[m].contains(&p.0.0[0]), "{m} does not want {p:?}");
            assert_eq!(owners.insert(p, m), None, "{p:?} has two owners");
        }
    }
    let wanted = topics.iter().filter(|(t, _)| members.values().any(|ts| ts.contains(t)));
    assert_eq!(owners.len() as i32, wanted.map(|(_, n)| n).sum::<i32>(), "every partition has an owner");
}

fn worlds() -> impl Strategy<Value = World> {
    let topics = prop::collection::btree_map(0u8..5, 1i32..9, 0..5);
    let members = prop::collection::btree_map("[a-h]", prop::collection::btree_set(0u8..5, 0..5), 1..7);
    (members, topics)
}

proptest! {
    #[test]
    fn every_partition_has_one_owner_that_wants_it(a in worlds(), b in worlds()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let first = run(assignor, &a, &BTreeMap::new());
            check_complete(&a, &first);
            // Anything may have changed since.
            check_complete(&b, &run(assignor, &b, &first));
        }
    }

    #[test]
    fn uniform_is_even_and_moves_little(members in 1usize..9, joins in 0usize..4, partitions in 0i32..40) {
        let world = |n: usize| -> World {
            ((0..n).map(|m| (format!("m{m}"), [1].into())).collect(), [(1, partitions)].into())
        };
        let before = run(Assignor::Uniform, &world(members), &BTreeMap::new());
        let after = run(Assignor::Uniform, &world(members + joins), &before);
        for out in [&before, &after] {
            let sizes: Vec<usize> = out.values().map(Parts::len).collect();
            prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{:?}", sizes);
        }
        prop_assert_eq!(&run(Assignor::Uniform, &world(members + joins), &after), &after, "nothing moves for nothing");
        // Only those that joined get anything new.
        for (m, parts) in &before {
            prop_assert!(after[m].is_subset_of(parts), "{}: {:?} -> {:?}", m, parts, after[m]);
        }
    }

    #[test]
    fn different_subscriptions_are_as_even_as_they_can_be(a in worlds()) {
        let out = run(Assignor::Uniform, &a, &BTreeMap::new());
        for (m, parts) in &out {
            for p in parts.all() {
                let others = out.iter().filter(|(o, _)| a.0[*o].contains(&p.0.0[0]));
                let least = others.map(|(_, ps)| ps.len()).min().unwrap();
                prop_assert!(least + 1 >= parts.len(), "{} has {:?} that somebody with fewer wants", m, p);
            }
        }
    }
}

#[test]
fn ranges_of_topics_of_one_size_are_the_same() {
    let members: BTreeMap<String, BTreeSet<u8>> =
        ["a", "b", "c"].iter().map(|m| (m.to_string(), [1, 2, 3].into())).collect();
    let world = (members, [(1, 7), (2, 7), (3, 2)].into());
    let out = run(Assignor::Range, &world, &BTreeMap::new());
    let of = |m: &str, t| out[m].topics().find(|(id, _)| **id == topic(t)).map(|(_, ps)| ps.clone());
    for (m, want) in [("a", vec![0, 1, 2]), ("b", vec![3, 4]), ("c", vec![5, 6])] {
        assert_eq!((of(m, 1), of(m, 2)), (Some(want.clone()), Some(want)));
    }
    assert_eq!((of("b", 3), of("c", 3)), (Some(vec![1]), None));
}
