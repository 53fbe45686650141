//! What every broker must agree on, step by step.

use super::*;
use std::collections::BTreeSet;

/// Blocks of producer ids for brokers that come, take one and go; the image is saved and read back in between. False if
/// an id was given out twice.
fn ids_are_unique() -> bool {
    let mut image = Image::default();
    let mut given = BTreeSet::new();
    for count in [1_000, 1, 0, 7, 1_000, -5, 3] {
        let Outcome::ProducerIds { first, count } =
            apply(&mut image, &Command::AllocateProducerIds { count })
        else {
            return false;
        };
        if !(first..first + count).all(|id| given.insert(id)) {
            return false;
        }
        image = serde_json::from_slice(&serde_json::to_vec(&image).unwrap()).unwrap();
    }
    given.len() == 2_011
}

#[test]
fn no_producer_id_is_given_out_twice() {
    assert!(ids_are_unique());
    wrong::set(Some(Rule::ProducerIdsTwice), None);
    let found = !ids_are_unique();
    wrong::set(None, None);
    assert!(found, "the rule was wrong");
}
