//! What a broker proposes when it starts: `register` until the image shows it, then, with its logs open, `ready`.
//!
//! Invariants:
//! - An image that shows this incarnation has everything that was committed before the start.
//! - A replica that may have lost records is reported before the broker gets any role.
//!
//! Called by the broker's startup and by the simulator.

use metadata::{Broker, CLUSTER_LEVEL, Command, Image, LEVEL, MOVES_LEVEL, Outcome, Refusal};
use protocol::ids::{BrokerId, TopicPartition, Uuid};
use wrong::Rule;

/// The registration that replaces the one in `image`. If that image was stale, the command is refused and must be built again. A
/// `level` of 0 stands for the newest.
pub fn register(image: &Image, id: BrokerId, broker: &Broker) -> Command {
    let replaces = image.brokers.get(&id).map(|b| b.epoch);
    let knows = if broker.level == 0 { LEVEL } else { broker.level.min(LEVEL) };
    let start = Command::StartBroker { id, broker: Broker { level: knows, ..broker.clone() }, replaces };
    // The last broker of an upgrade raises the level; for the others these parts are refused.
    let has_others = image.registered().any(|(other, _)| other != id);
    let levels = [Some(CLUSTER_LEVEL), has_others.then_some(MOVES_LEVEL)].into_iter().flatten();
    let raises = levels
        .filter(|level| image.level < *level && *level <= knows)
        .map(|level| Command::RaiseLevel { level });
    Command::Many([start].into_iter().chain(raises).collect())
}

/// The registration's refusal, if no retry can cure it.
pub fn refusal(outcome: &Outcome) -> Option<&Refusal> {
    outcome.refusal().filter(|why| matches!(why, Refusal::Level { .. } | Refusal::Decommissioned(_)))
}

/// What a registered broker still has to propose. Two brokers that register at once may each believe that it is alone and raise
/// no level, and `raises` is recorded only from `MOVES_LEVEL` on.
pub fn remainder(image: &Image, id: BrokerId, epoch: i64, raises: bool) -> Option<Command> {
    let own = image.brokers.get(&id).filter(|b| b.epoch == epoch)?;
    if image.level >= MOVES_LEVEL {
        return own.raises.is_none().then_some(Command::WishGrowth { id, epoch, raises });
    }
    let is_due = image.registered().count() > 1 && image.registered().all(|(_, b)| b.level >= MOVES_LEVEL);
    is_due.then_some(Command::RaiseLevel { level: MOVES_LEVEL })
}

/// The broker epoch of this start, once the image has its registration.
pub fn epoch(image: &Image, id: BrokerId, incarnation: Uuid) -> Option<i64> {
    image.brokers.get(&id).filter(|b| b.incarnation == incarnation).map(|b| b.epoch)
}

/// The state in which startup found a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    Whole,
    /// No log dir knows of it. That is normal for a log that never had a record, unless a log dir was lost.
    Nothing,
    /// The log is offline.
    Failed,
}

/// The command that makes the broker live. `image` must show this start; repeat the command until the broker has left `Starting`.
pub fn ready(
    image: &Image,
    id: BrokerId,
    epoch: i64,
    found: impl IntoIterator<Item = (TopicPartition, Found)>,
) -> Command {
    let has_lost_dirs =
        image.brokers.get(&id).is_some_and(|b| b.has_lost_dirs) && !wrong::is(Rule::LostReplicaOpensEmpty);
    let gone =
        found.into_iter().filter(|(_, f)| *f == Found::Failed || (*f == Found::Nothing && has_lost_dirs));
    Command::ReadyBroker { id, epoch, gone: gone.map(|(partition, _)| partition).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::machine::apply;

    const ME: BrokerId = BrokerId(1);

    fn broker(start: u8, dir: u8) -> Broker {
        Broker { incarnation: Uuid([start; 16]), log_dirs: vec![Uuid([dir; 16])], ..Broker::default() }
    }

    /// Registers, and returns the command of a start that found nothing of one replica.
    fn start(image: &mut Image, b: Broker) -> Command {
        let command = register(image, ME, &b);
        apply(image, &command);
        ready(
            image,
            ME,
            epoch(image, ME, b.incarnation).unwrap(),
            [(TopicPartition::default(), Found::Nothing)],
        )
    }

    #[test]
    fn a_missing_log_is_gone_from_the_loss_of_a_dir_until_that_was_reported() {
        let names_it = |c: &Command| matches!(c, Command::ReadyBroker { gone, .. } if !gone.is_empty());
        let mut image = Image::default();
        assert!(!names_it(&start(&mut image, broker(1, 1))));
        assert!(!names_it(&start(&mut image, broker(2, 1))), "it never had a record");
        assert!(names_it(&start(&mut image, broker(3, 2))));
        let again = start(&mut image, broker(4, 2));
        assert!(names_it(&again), "the start before was killed before it was ready");
        apply(&mut image, &again);
        assert!(!names_it(&start(&mut image, broker(5, 2))));
    }

    #[test]
    fn an_old_image_is_tried_again_and_an_old_release_is_not() {
        let mut image = Image::default();
        start(&mut image, broker(1, 1));
        assert_eq!(image.level, CLUSTER_LEVEL);
        let stale = register(&Image::default(), ME, &broker(2, 1));
        assert_eq!(refusal(&apply(&mut image, &stale)), None);
        assert_eq!(epoch(&image, ME, Uuid([2; 16])), None);
        image.level = LEVEL + 1;
        assert!(matches!(refusal(&apply(&mut image, &stale)), Some(Refusal::Level { broker: 1, .. })));
    }

    #[test]
    fn moves_begin_with_the_second_broker_unless_one_holds_the_level_back() {
        let (mut image, other) = (Image::default(), BrokerId(2));
        start(&mut image, Broker { level: 2, ..broker(1, 1) });
        let outcome = apply(&mut image.clone(), &register(&image, other, &broker(2, 2)));
        assert_eq!(refusal(&outcome), None, "only the level is refused");
        apply(&mut image, &register(&Image::default(), other, &broker(2, 2)));
        assert_eq!(
            (image.level, remainder(&image, ME, image.brokers[&ME].epoch, true)),
            (CLUSTER_LEVEL, None)
        );
        start(&mut image, Broker { raises: Some(false), ..broker(3, 1) });
        let (id, epoch) = (ME, image.brokers[&ME].epoch);
        assert_eq!(image.level, MOVES_LEVEL);
        let wish = remainder(&image, id, epoch, false).unwrap();
        apply(&mut image, &wish);
        assert_eq!((image.brokers[&ME].raises, remainder(&image, id, epoch, false)), (Some(false), None));
        let held = register(&image, ME, &Broker { level: 2, ..broker(4, 1) });
        assert!(matches!(
            refusal(&apply(&mut image, &held)),
            Some(Refusal::Level { knows: 2, needed: 3, .. })
        ));
    }
}
