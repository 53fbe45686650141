//! What must hold from one image to the next, whatever the entry between them says.

use super::ledger::Ledger;
use super::options::{MIN_ISR, ORDERS};
use super::world::{World, ensure, machine_of};
use metadata::{Command, Image, Partition};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use std::cell::RefCell;
use std::rc::Rc;

fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

impl World {
    /// A closed topic's end covers all that is committed when it is told, and the topic goes when its table is there. A later
    /// leader may commit more: records that it took in an earlier epoch, whose producers never heard of success and can no longer
    /// repeat them.
    fn check_closed(
        self: &Rc<World>,
        id: TopicPartition,
        ledger: &Rc<RefCell<Ledger>>,
        old: &Image,
        new: &Image,
    ) {
        let told = |image: &Image| Some(image.closed.get(&id.topic)?.ends.get(&id.partition.0)?.1);
        if let Some(end) = told(new).filter(|_| told(old).is_none()) {
            self.judge(ledger, |l| {
                ensure!(end >= l.end(), "is said to end at {end}, and has committed {}", l.end());
                Ok(())
            });
        }
        if old.closed.contains_key(&id.topic) && !new.topics.contains_key(&id.topic) {
            self.check_table(id, old, new);
            self.judge(ledger, |l| {
                // An unclean election gives committed records up.
                let end = told(old).unwrap_or(i64::MAX).min(l.end());
                ensure!(l.in_lake >= end, "is gone, and its table is at {} of {end}", l.in_lake);
                Ok(())
            });
        }
    }

    /// Judges an entry, and brings the ledgers up to its image.
    pub fn check_entry(self: &Rc<World>, old: &Image, command: &Command, new: &Image) {
        self.check_brokers(old, new);
        for (id, ledger) in self.ledgers.borrow().iter() {
            self.check_closed(*id, ledger, old, new);
            let (mut l, exists) = (ledger.borrow_mut(), new.topics.contains_key(&id.topic));
            if l.is_deleted && exists {
                self.fail(format!("{} is back after it was deleted", l.name));
            }
            l.is_deleted = !exists;
        }
        let mut elected = None;
        for t in new.topics.values() {
            for (index, p) in (0..).zip(&t.partitions) {
                let id = TopicPartition { topic: t.id, partition: PartitionIndex(index) };
                let fresh = || Rc::new(RefCell::new(Ledger::new(self.options.topic(&t.name), index)));
                let ledger = self.ledgers.borrow_mut().entry(id).or_insert_with(fresh).clone();
                self.judge(&ledger, |l| {
                    let is_lowered = t.name == ORDERS
                        && new.topic_configs(ORDERS).is_some_and(|c| c.contains_key(MIN_ISR));
                    l.lowered_below =
                        if is_lowered { Some(u64::MAX) } else { l.lowered_below.map(|v| v.min(new.version)) };
                    l.cold.first = new.open_cold(id).map_or(0, |p| p.first);
                    if l.state != *p {
                        elected = p.led_by().filter(|_| p.leader_epoch != l.state.leader_epoch).or(elected);
                        self.check_change(l, command, p, new)?;
                    }
                    for (id, broker) in new.brokers.iter().filter(|(_, b)| b.is_live()) {
                        l.copies[machine_of(*id)].lost_for.take_if(|first| *first <= broker.incarnation);
                    }
                    l.check_isr()
                });
                self.check_table(id, old, new);
            }
        }
        if let Some(leader) = elected {
            self.aim_at_leader(machine_of(leader));
        }
    }

    fn check_table(&self, id: TopicPartition, old: &Image, new: &Image) {
        if let (Some(before), Some(table)) = (old.lake.get(&id.topic), new.lake.get(&id.topic))
            && before.version != table.version
        {
            self.check_commit(id, table.version, &table.metadata);
        }
    }

    fn check_brokers(&self, old: &Image, new: &Image) {
        for (id, b) in &new.brokers {
            let before = old.brokers.get(id);
            if before.is_none_or(|o| (o.epoch, o.state) != (b.epoch, b.state)) {
                self.log(|| {
                    format!("image {}: broker {} is {:?} in epoch {}", new.version, id.0, b.state, b.epoch)
                });
            }
            if before.is_some_and(|o| o.incarnation > b.incarnation) {
                self.fail(format!("a dead process of broker {} has taken the place of a later one", id.0));
            }
        }
    }

    fn check_change(
        &self,
        l: &mut Ledger,
        command: &Command,
        p: &Partition,
        image: &Image,
    ) -> Result<(), String> {
        let (old, isr) = (std::mem::replace(&mut l.state, p.clone()), numbers(&p.isr));
        self.log(|| {
            let (leader, epochs) = (p.leader.0, (p.leader_epoch.0, p.partition_epoch));
            let rest = format!(
                "ISR {isr:?} of {:?}, to {:?}, unclean {:?}",
                numbers(&p.replicas),
                p.moving.as_ref().map(|m| numbers(&m.to)),
                p.unclean_epoch.map(|e| e.0)
            );
            format!("{} image {}: leader {leader}, epochs {epochs:?}, {rest}", l.name, image.version)
        });
        if old.replicas.is_empty() {
            return Ok(());
        }
        let least = old.leader_epoch.0 + i32::from(old.leader != p.leader);
        ensure!(
            p.partition_epoch > old.partition_epoch && p.leader_epoch.0 >= least,
            "an epoch has not grown: {old:?}, {p:?}"
        );
        if let Some(leader) = p.led_by() {
            ensure!(p.isr.contains(&leader), "broker {} leads from outside the ISR", leader.0);
            ensure!(
                image.is_live(leader) || leader == old.leader,
                "broker {} is elected while it is fenced",
                leader.0
            );
        }
        if p.unclean_epoch != old.unclean_epoch {
            let is_asked =
                l.topic.allows_unclean || matches!(command, Command::ElectLeaders { unclean: true, .. });
            ensure!(is_asked, "an election is unclean, and nobody asked for that");
            let is_forced = matches!(command, Command::ElectLeaders { unclean: true, .. });
            ensure!(
                is_forced || !old.adding.contains(&p.leader),
                "a replica that was being added is elected"
            );
            l.give_up(0);
            return Ok(());
        }
        let reports_loss = matches!(command, Command::ReadyBroker { .. } | Command::LoseReplicas { .. });
        ensure!(
            reports_loss || isr.len() >= l.min_isr().min(old.isr.len()),
            "the ISR shrinks to {isr:?}, below min ISR"
        );
        ensure!(l.topic.is_expendable || !isr.is_empty(), "the ISR is empty, though a copy was left");
        Ok(())
    }
}
