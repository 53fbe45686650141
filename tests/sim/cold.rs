//! The tests of the world with cold topics. It is the world of `cluster` with other options.

use crate::cluster::COLD;

#[test]
fn seeds_hold_all_rules() {
    COLD.hold_all_rules(200);
}

#[test]
fn a_truncation_keeps_the_producers_of_released_damage() {
    COLD.hold_all_rules_at(743_344_457);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    COLD.repeat(60);
}

#[test]
fn every_wrong_rule_is_found() {
    COLD.find_wrong_rules(1_000, 60);
}
