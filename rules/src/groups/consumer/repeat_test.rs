//! Heartbeats that are repeated because their responses were lost, and subscriptions that change while a member revokes.

use super::*;

/// "a" had six partitions, and was told to keep three.
fn revoking() -> Rig {
    let mut rig = Rig::new(6);
    rig.join("a", &["t"]).unwrap();
    rig.join("b", &["t"]).unwrap();
    rig.beat("a").unwrap();
    rig
}

#[test]
fn a_second_revocation_keeps_the_epoch_and_has_its_own_deadline() {
    let mut rig = revoking();
    rig.join("c", &["t"]).unwrap();
    let owned = Some(rig.clients["a"].1.clone());
    let request = HeartbeatRequest { member_epoch: 2, owned, ..join("a", &["t"]) };

    rig.now = at(9_000);
    let lost = rig.ask(request.clone()).unwrap();
    assert_eq!(lost.member_epoch, 2);
    assert_eq!(lost.assignment.as_ref().map(Parts::len), Some(2));

    rig.now = at(9_500);
    assert_eq!(rig.ask(request), Ok(lost));
    assert_eq!(rig.g.next_deadline(), Some(19_000));
}

#[test]
fn a_topic_that_is_dropped_during_a_revocation_is_revoked_too() {
    let mut rig = revoking();

    let request = HeartbeatRequest { member_epoch: 2, owned: None, ..join("a", &[]) };
    assert_eq!(rig.answered("a", request).unwrap().assignment, Some(Parts::default()));

    rig.beat("b").unwrap();
    assert!(rig.has("b").is_empty(), "the first member still reads them");
    rig.rest();
    assert_eq!(rig.has("b").len(), 6);
}

#[test]
fn a_heartbeat_without_partitions_can_be_repeated_until_the_new_epoch_is_used() {
    let mut rig = Rig::new(2);
    rig.join("a", &["t"]).unwrap();
    rig.topics = topics(&[("t", 1, 3)], 2);
    let bare = |member_epoch| HeartbeatRequest { member_id: "a".into(), member_epoch, ..Default::default() };

    let lost = rig.ask(bare(2)).unwrap();
    assert_eq!(lost.member_epoch, 3);
    assert_eq!(rig.ask(bare(2)), Ok(lost));

    rig.ask(bare(3)).unwrap();
    assert_eq!(rig.ask(bare(2)), Err(ErrorCode::FENCED_MEMBER_EPOCH));
}

/// A consumer that may be slow to revoke.
#[derive(Default)]
struct LossyConsumer {
    epoch: i32,
    owned: Parts,
    told: Parts,
    topic: &'static str,
    connection: u64,
    unanswered: Option<HeartbeatRequest>,
}

impl LossyConsumer {
    /// Members with an odd `number` are static.
    fn next_request(&mut self, number: usize, random: &mut rng::Rng) -> HeartbeatRequest {
        if random.below(2) == 0 {
            self.owned = self.told.clone();
        }
        let mut request = HeartbeatRequest {
            member_id: format!("m{number}"),
            member_epoch: self.epoch,
            instance_id: (number % 2 == 1).then(|| format!("i{number}")),
            owned: (self.epoch == 0 || random.below(2) == 0).then(|| self.owned.clone()),
            ..Default::default()
        };

        if self.epoch == 0 || random.below(6) == 0 {
            self.topic = ["t", "t", "u"][random.below(3) as usize];
            let is_pattern = random.below(2) == 0;
            request.regex = Some(if is_pattern { format!("{}.*", self.topic) } else { String::new() });
            request.topics = Some(if is_pattern { vec![] } else { vec![self.topic.into()] });
        } else if random.below(10) == 0 {
            *self = LossyConsumer::default();
            request.member_epoch = if request.instance_id.is_some() { LEAVES_FOR_NOW } else { LEAVES };
        }
        request
    }

    fn step(&mut self, rig: &mut Rig, number: usize, random: &mut rng::Rng) -> Result<(), ErrorCode> {
        let is_repeat = self.unanswered.is_some();
        let request = self.unanswered.take().unwrap_or_else(|| self.next_request(number, random));
        let answer = match rig.ask(HeartbeatRequest { connection: self.connection, ..request.clone() }) {
            // As in Kafka, and clients take it for done.
            Err(ErrorCode::UNKNOWN_MEMBER_ID) if is_repeat && request.member_epoch == LEAVES => return Ok(()),
            answer => answer?,
        };

        if !is_repeat && random.below(2) == 0 {
            self.unanswered = Some(request);
            self.connection += 1;
        } else if request.member_epoch >= 0 {
            self.epoch = answer.member_epoch;
            self.told = answer.assignment.unwrap_or_else(|| self.told.clone());
            self.told.all().for_each(|p| self.owned.add(p));
            assert_eq!(self.told, rig.g.current_of(&request.member_id).assigned);
            assert!(self.told.all().all(|(topic, _)| rig.topics.name(topic) == Some(self.topic)));
        }
        Ok(())
    }
}

#[test]
fn a_heartbeat_can_be_repeated_in_every_state() {
    for seed in 0..100 {
        let mut random = rng::Rng::new(seed);
        let mut rig = Rig { topics: topics(&[("t", 1, 12), ("u", 2, 5)], 1), ..Rig::new(0) };
        let mut consumers: [LossyConsumer; 5] = Default::default();

        for _ in 0..300 {
            let number = random.below(5) as usize;
            assert_eq!(consumers[number].step(&mut rig, number, &mut random), Ok(()), "seed {seed}");

            let mut owned = BTreeSet::new();
            assert!(
                consumers.iter().flat_map(|c| c.owned.all()).all(|p| owned.insert(p)),
                "seed {seed}: two owners"
            );
        }
    }
}
