//! One cluster: it takes records, converts, merges, saves, releases and sweeps.

use super::reader::Reader;
use super::{ID, Lake, Record, Save};
use metadata::image::COLD_CONFIG;
use metadata::machine::apply;
use metadata::{Broker, Command, Image, LakeMove, LakeRows, Outcome, SaveChange, SaveHead};
use protocol::ids::BrokerId;
use rules::cluster::boot;
use rules::cold::saves::{Action, Event, Mark, Saver};
use rules::partition::Cold;
use wrong::Rule;

pub const BROKER: BrokerId = BrokerId(1);

/// A sweep that waits for the save with this request.
struct Sweep {
    asked: u64,
    listed: Vec<u64>,
}

pub struct Cluster {
    pub image: Image,
    /// What a folder that is behind, or a reader's index, may have.
    pub earlier: Vec<Image>,
    /// By offset. The disk has those from `log_start` on.
    pub records: Vec<Record>,
    pub log_start: i64,
    pub offsets: Vec<(i64, Mark)>,
    pub sleeps_until: u64,
    /// A commit whose file is stored.
    commit: Option<(Command, u64)>,
    saver: Saver,
    saving: Option<Action>,
    sweep: Option<Sweep>,
    reader: Option<Reader>,
}

impl Cluster {
    pub fn of(image: Image, records: Vec<Record>) -> Cluster {
        let (offsets, commit, saver, saving, sweep, reader) = Default::default();
        let (earlier, log_start) = (vec![image.clone()], records.len() as i64);
        Cluster {
            image,
            earlier,
            records,
            log_start,
            offsets,
            sleeps_until: 0,
            commit,
            saver,
            saving,
            sweep,
            reader,
        }
    }

    pub fn first() -> Cluster {
        let mut image = Image { cluster_id: "first".into(), ..Image::default() };
        let configs = vec![(COLD_CONFIG.into(), "true".into())];
        let commands = [
            boot::register(&image, BROKER, &Broker::default()),
            Command::CreateTopic { name: "t".into(), id: ID.topic, assignment: vec![vec![BROKER]], configs },
            Command::CreateLakeTable { topic: ID.topic, table: "t".into(), location: "l/t".into() },
        ];
        commands.iter().for_each(|command| assert_eq!(apply(&mut image, command).refusal(), None));
        Cluster::of(image, Vec::new())
    }

    fn apply(&mut self, command: &Command) -> Outcome {
        self.earlier.push(self.image.clone());
        apply(&mut self.image, command)
    }

    pub fn step(&mut self, lake: &mut Lake, step: u64) -> Result<(), String> {
        match lake.rng.index(14) {
            _ if self.image.is_replaced() => {}
            0 => self.records.extend([lake.fresh(), lake.fresh()]),
            1 => {
                let end = self.records.len() as i64;
                self.offsets.push((end, (ID.topic, 0, 0, end)));
            }
            2 => self.release(lake),
            3..=4 => self.write(lake),
            5 => self.sweep(lake),
            6..=10 => self.save(lake),
            _ => {
                let mut reader = self.reader.take().unwrap_or_default();
                reader.step(lake, self, step as i64)?;
                self.reader = Some(reader);
            }
        }
        Ok(())
    }

    fn release(&mut self, lake: &mut Lake) {
        let to = Cold::of(&self.image, ID).map_or(0, |cold| cold.releasable()).max(self.log_start);
        lake.released.extend((self.log_start..to).map(|offset| (offset, self.records[offset as usize])));
        self.log_start = to;
    }

    /// Stores a file of new rows, or one in place of the last two; or commits the file of the step before.
    fn write(&mut self, lake: &mut Lake) {
        if let Some((command, name)) = self.commit.take() {
            let outcome = self.apply(&command);
            return lake.log.push(format!("{} commits file {name}: {outcome:?}", self.image.cluster_id));
        }
        let (table, mut files, name) = (&self.image.lake[&ID.topic], lake.named(&self.image), lake.fresh());
        let (from, mut moves) = (table.offsets.get(&0).copied(), Vec::new());
        let mut offsets = from.unwrap_or(0)..self.records.len() as i64;
        if files.len() >= 2 && lake.rng.chance(400) {
            let Some((merged, _)) = lake.files.get(&files.split_off(files.len() - 2)[0]) else { return };
            offsets = merged.start..offsets.start;
        } else if offsets.is_empty() {
            return;
        } else {
            let (start, to) = (offsets.start, offsets.end);
            let leader_epoch = self.image.partition(ID).map(|p| p.leader_epoch);
            let rows = Some(LakeRows { base: start, end: to, proof: Some(Vec::new()) });
            moves.push(LakeMove { partition: 0, from, start, to, leader_epoch, append_ms: None, rows });
        }
        lake.files.insert(
            name,
            (offsets.clone(), self.records[offsets.start as usize..offsets.end as usize].to_vec()),
        );
        files.push(name);
        lake.versions.insert(name.to_string(), files);
        let command = Command::CommitLakeTable {
            topic: ID.topic,
            base: table.version,
            metadata: name.to_string(),
            moves,
            dead_letters: None,
            rebuild: None,
            passed_to: None,
            settled: Vec::new(),
            checked: Some(Default::default()),
            arranged: None,
        };
        self.commit = Some((command, name));
    }

    fn unneeded(&self, lake: &Lake) -> Vec<u64> {
        let (named, held) = (lake.named(&self.image), self.commit.as_ref().map(|(_, name)| name));
        lake.files.keys().filter(|name| !named.contains(name) && Some(*name) != held).copied().collect()
    }

    /// Lists, asks for a save, and removes the files once that counts. Their age protects none of them here.
    fn sweep(&mut self, lake: &mut Lake) {
        let Some(sweep) = self.sweep.take_if(|sweep| self.image.saves.answered >= sweep.asked) else {
            if self.sweep.is_none() {
                let listed = self.unneeded(lake);
                self.apply(&Command::Save(SaveChange::Ask));
                self.sweep = Some(Sweep { asked: self.image.saves.asked, listed });
            }
            return;
        };
        let listed = if wrong::is(Rule::SweepListsAfterSave) { self.unneeded(lake) } else { sweep.listed };
        lake.log.push(format!("{} removes {listed:?}", self.image.cluster_id));
        lake.files.retain(|name, _| !listed.contains(name));
    }

    fn save(&mut self, lake: &mut Lake) {
        let Some(action) = self.saving.take() else {
            return self.saving = Some(self.saver.begin(&self.image, lake.uuid(), lake.rng.chance(100)));
        };
        lake.log.push(format!("{}: {action:?}", self.image.cluster_id));
        let event = match action {
            Action::Propose(change) => {
                self.apply(&Command::Save(change));
                Some(Event::Proposed)
            }
            Action::List => Some(Event::Listed(lake.saves.keys().copied().collect())),
            Action::Read(number) => lake.saves.get(&number).map(|save| Event::Read(Some(save.head.clone()))),
            Action::Store { id, number, follows } => {
                let (cluster_id, version) = (self.image.cluster_id.clone(), self.image.version);
                let head = SaveHead { id, number, cluster_id, version, at_ms: 0, follows };
                let save = Save { head, image: self.image.clone(), offsets: self.offsets.clone() };
                lake.put(save).then_some(Event::Stored { at_ms: 0 })
            }
            Action::Done(number) => return lake.saves.retain(|other, _| *other >= number),
            Action::Again(_) => None,
        };
        // An answer of the store may be lost.
        self.saving = event.filter(|_| !lake.rng.chance(30)).map(|event| self.saver.on(&self.image, event));
    }
}
