//! Moves replicas, both as an operator and by production's own plans for growth, drains and rebalancing.
//!
//! Invariant: in a run that loses disks, a partition keeps its number of replicas once it has grown, so that the guarantees of
//! its configs hold.
//!
//! These commands arrive late and twice, like all others.

use super::faults::Fault;
use super::world::{World, machine_of};
use lipno_sim::timeline::{MILLI, SECOND};
use metadata::lake::owners;
use metadata::{Command, Duty, Reassignment, Topic};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use rules::cluster::moves;
use std::rc::Rc;

impl World {
    fn has_table(&self, t: &Topic) -> bool {
        self.options.topic(&t.name).has_table
    }

    fn send_all(self: &Rc<World>, commands: impl IntoIterator<Item = Command>) {
        commands.into_iter().for_each(|command| drop(self.send(self.any_machine(), command)));
    }

    /// The controller's part.
    pub async fn keep_moving(self: Rc<World>) {
        loop {
            self.sleep(700 * MILLI).await;
            let image = self.image();
            if moves::has_work(&image) {
                self.send_all(moves::due(&image, &|t| self.has_table(t)));
            }
            for machine in image.former_ids.iter().copied().map(machine_of) {
                if self.has_left(machine) {
                    self.take_down(machine, false, 0);
                } else if self.is_healing.get() {
                    // The registration of its new disk may have arrived only after it was taken down.
                    self.start(machine);
                }
            }
            for (id, b) in image.registered() {
                self.send_all(rules::cluster::boot::remainder(&image, id, b.epoch, true));
            }
        }
    }

    /// The operator's part. Topics that began with one replica are let grow after they have got some records.
    pub async fn move_replicas(self: Rc<World>) {
        let Some(every_us) = self.options.move_every_us else { return };
        while !self.is_healing.get() {
            self.sleep(self.within(0, 2 * every_us)).await;
            let (image, id) = (self.image(), BrokerId(self.any_machine() as i32));
            let Some(t) = self.pick(&image.topics.values().cloned().collect::<Vec<_>>()) else { continue };
            let index = self.within(0, t.partitions.len() as u64 - 1) as i32;
            let partition = TopicPartition { topic: t.id, partition: PartitionIndex(index) };
            match self.within(0, 11) {
                _ if self.options.topic(&t.name).begins_alone && self.chance(600) => {
                    self.send_all([Command::LetGrow { topic: t.id }]);
                }
                0 => self.send_all(moves::commands(&moves::rebalance(&image, &|t| self.has_table(t)), false)),
                1 if moves::may_drain(&image, id, &|t| self.has_table(t)).is_ok() => {
                    let duty = if id.0 == 4 { Duty::Leaving } else { Duty::Draining };
                    self.send_all([Command::SetDuty { id, duty }]);
                }
                1 | 2 => {
                    self.send_all([Command::SetDuty { id, duty: Duty::Serving }]);
                    self.send_all(moves::commands(&moves::returning(&image, id), false));
                }
                3..=5 => self.there_and_back(partition).await,
                _ => self.reassign(partition, self.any_target(partition)).await,
            }
        }
    }

    fn any_target(&self, id: TopicPartition) -> Vec<BrokerId> {
        let image = self.image();
        let Some((t, p)) = image.topics.get(&id.topic).zip(image.partition(id)) else { return Vec::new() };
        let is_free = !self.options.loses_disks() && self.chance(400);
        let count = if is_free { self.within(1, 3) as usize } else { p.target().len() };
        let (mut brokers, pinned) = (Vec::from_iter(image.brokers.keys().copied()), owners::pinned(&image));
        self.rng.borrow_mut().shuffle(&mut brokers);
        brokers.sort_by_key(|b| Some(*b) != pinned || !self.has_table(t));
        brokers.truncate(count);
        self.rng.borrow_mut().shuffle(&mut brokers);
        brokers
    }

    async fn reassign(self: &Rc<World>, partition: TopicPartition, to: Vec<BrokerId>) {
        let Some(partition_epoch) = self.image().partition(partition).map(|p| p.partition_epoch) else {
            return;
        };
        if self.is_healing.get() {
            return;
        }
        let moves = vec![Reassignment { partition, partition_epoch, to, elects: self.chance(300) }];
        let answer = self.send(self.any_machine(), Command::MoveReplicas { moves, is_given: true });
        answer.take(self, self.now_us() + 300 * MILLI).await;
    }

    /// A replica goes and comes back at once, perhaps while its leader hears of neither; or its broker dies soon after.
    async fn there_and_back(self: &Rc<World>, id: TopicPartition) {
        let Some(p) = self.image().partition(id).cloned() else { return };
        let there = self.any_target(id);
        let goes = p.target().iter().find(|b| !there.contains(b)).map(|b| machine_of(*b));
        if let Some((leader, goes)) = p.led_by().map(machine_of).zip(goes).filter(|_| self.mishap(400)) {
            self.strike(Fault::HoldImages, leader, SECOND);
            self.machines[goes].cut_until[leader].set(self.now_us() + 2 * SECOND);
        }
        self.reassign(id, there).await;
        self.sleep(self.within(0, SECOND)).await;
        self.reassign(id, p.target().to_vec()).await;
        if let Some(goes) = goes.filter(|_| self.mishap(self.options.aimed)) {
            self.sleep(self.within(0, SECOND)).await;
            self.strike(Fault::Kill, goes, self.fault_us());
        }
    }
}
