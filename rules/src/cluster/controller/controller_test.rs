//! The controller on broker 1 judges broker 2.

use super::*;
use metadata::machine::apply;
use protocol::ids::TopicId;
use std::ops::Range;

const OTHER: BrokerId = BrokerId(2);
const FENCE: Command = Command::FenceBroker { id: OTHER, epoch: 0 };
const UNFENCE: Command = Command::UnfenceBroker { id: OTHER, epoch: 0 };

struct World(Controller, Image);

fn world() -> World {
    let brokers = [1, 2].map(|id| (BrokerId(id), Broker::default())).into();
    World(
        Controller::new(BrokerId(1), Uuid::ZERO, Settings::default()),
        Image { brokers, ..Image::default() },
    )
}

fn heard(ms: i64) -> Contact {
    Contact { heard: Some((Uuid::ZERO, ms)), ..Contact::default() }
}

impl World {
    /// Ticks every 50 ms, applies the commands, and returns them with their times.
    fn run(&mut self, times: Range<i64>, contact: impl Fn(i64) -> Contact) -> Vec<(i64, Command)> {
        let mut all = Vec::new();
        for now in times.step_by(50) {
            for command in self.0.tick(now, &self.1, |_| contact(now)) {
                apply(&mut self.1, &command);
                all.push((now, command));
            }
        }
        all
    }
}

#[test]
fn a_silent_broker_is_fenced_until_the_same_start_is_heard() {
    let mut w = world();
    assert_eq!(w.run(0..9_000, |now| heard(now.min(1_000))), [(4_000, FENCE)]);
    assert_eq!(w.run(9_000..10_000, |now| Contact { heard: Some((Uuid([7; 16]), now)), ..heard(0) }), []);
    assert_eq!(w.run(10_000..20_000, heard), [(10_000, UNFENCE)]);
}

#[test]
fn refused_connections_fence_sooner_and_at_once_on_a_new_controller() {
    let killed = |_| Contact { refused_since_ms: Some(100), ..heard(0) };
    assert_eq!(world().run(100..9_000, killed), [(300, FENCE)]);
    assert_eq!(world().run(700..9_000, killed), [(700, FENCE)]);
}

#[test]
fn silence_counts_only_while_the_controller_watches() {
    let mut w = world();
    assert_eq!(w.run(5_000..7_000, |_| heard(0)), [], "it is new");
    assert_eq!(w.run(60_000..62_000, |_| heard(0)), [], "it was frozen");
    w.0.resign();
    assert_eq!(w.run(62_000..70_000, |_| heard(0)), [(65_000, FENCE)]);
}

#[test]
fn a_command_that_was_lost_is_repeated() {
    let World(mut controller, image) = world();
    let times = (0..4_100).step_by(50).filter(|now| controller.tick(*now, &image, |_| heard(0)) == [FENCE]);
    assert_eq!(times.collect::<Vec<_>>(), [3_000, 3_500, 4_000]);
}

#[test]
fn a_broker_that_starts_or_has_stopped_is_not_unfenced() {
    for state in [BrokerState::Starting, BrokerState::Retired, BrokerState::Vacant] {
        let mut w = world();
        w.1.brokers.get_mut(&OTHER).unwrap().state = state;
        assert_eq!(w.run(0..5_000, heard), []);
    }
}

#[test]
fn preferred_leaders_return_after_a_quiet_minute_in_bounded_entries() {
    let mut w = world();
    let (assignment, configs) =
        (vec![vec![OTHER, BrokerId(1)]; 600], vec![("min.insync.replicas".into(), "2".into())]);
    let create = Command::CreateTopic { name: "t".into(), id: TopicId::default(), assignment, configs };
    apply(&mut w.1, &Command::Many(vec![create, FENCE, UNFENCE]));
    let led = |w: &World| w.1.topic("t").unwrap().partitions.iter().filter(|p| p.leader == OTHER).count();
    for (times, expected) in [(0..60_000, 0), (60_000..60_050, 500), (60_050..60_100, 600)] {
        w.run(times, heard);
        assert_eq!(led(&w), expected);
    }
}

#[test]
fn a_broker_whose_metadata_stands_still_is_fenced_until_it_moves() {
    let mut w = world();
    let at = |entries: i64, now| Contact { behind_at: Some(entries as u64), ..heard(now) };
    assert_eq!(w.run(0..30_000, |now| at(now / 9_000, now)), [], "it is slow, but moves");
    assert_eq!(w.run(30_000..60_000, |now| at(3, now)), [(37_000, FENCE)]);
    w.0.resign();
    assert_eq!(w.run(60_000..70_000, |now| at(3, now)), [], "a new controller does not believe in it either");
    assert_eq!(w.run(70_000..71_000, |now| at(4, now)), [(70_000, UNFENCE)]);
    assert_eq!(w.run(71_000..99_000, heard), [], "an idle one is not stuck");
}

#[test]
fn a_link_counts_only_while_both_ends_are_heard_and_the_balance_respects_it() {
    let mut w = world();
    let (assignment, configs) =
        (vec![vec![OTHER, BrokerId(1)]], vec![("min.insync.replicas".into(), "2".into())]);
    apply(&mut w.1, &Command::CreateTopic { name: "t".into(), id: TopicId::default(), assignment, configs });
    let blames = |ms| Contact { unreached: vec![BrokerId(1)], ..heard(ms) };
    assert_eq!(w.run(0..9_000, |now| blames(now - FRESH_MS)), []);
    assert_eq!(w.run(9_000..200_000, blames).len(), 1);
    assert_eq!(w.1.topic("t").unwrap().partitions[0].leader, BrokerId(1));
    w.run(200_000..330_000, heard);
    assert_eq!(w.1.topic("t").unwrap().partitions[0].leader, OTHER);
}
