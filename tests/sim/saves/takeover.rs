//! `lipno restore` and `lipno cluster recover`: read the newest save, store the next one, and list.

use super::cluster::{BROKER, Cluster};
use super::{ID, Lake, Save};
use metadata::SaveHead;
use metadata::lake::restore::{self, Wishes};
use rules::cold::saves::are_reached;

pub struct Takeover {
    save: Save,
    is_stored: bool,
}

impl Takeover {
    /// Restores, or recovers a folder of `old` that may be far behind. `None` while there is no save.
    pub fn begin(lake: &mut Lake, old: &Cluster) -> Result<Option<Takeover>, String> {
        let Some(Save { head, image: saved, offsets }) =
            lake.saves.last_key_value().map(|(_, save)| save.clone())
        else {
            return Ok(None);
        };
        let image = if lake.rng.chance(500) {
            let (cluster_id, marks) = (&format!("cluster {}", lake.fresh()), &Default::default());
            restore::restore(
                &saved,
                &Wishes { broker: BROKER, cluster_id, marks, skip: 0, may_be_cold: &|_| true },
            )
        } else {
            let before = &old.earlier[lake.rng.index(old.earlier.len())];
            let (mut image, is_newer) = (before.clone(), restore::is_newer(&saved, &head, before));
            metadata::machine::recover(&mut image, BROKER);
            restore::join(&mut image, &saved, BROKER, is_newer);
            image
        };
        let end = image.lake[&ID.topic].offsets.get(&0).copied().unwrap_or(0);
        if let Some((offset, _)) = offsets.iter().rfind(|(_, mark)| are_reached(&saved, &[*mark], |_| true))
            && *offset > end
        {
            return Err(format!("a group is restored at {offset}, and the table ends at {end}"));
        }
        let (cluster_id, version) = (image.cluster_id.clone(), image.version);
        let head = SaveHead {
            id: lake.uuid(),
            number: head.number + 1,
            cluster_id,
            version,
            at_ms: 0,
            follows: None,
        };
        Ok(Some(Takeover { save: Save { head, image, offsets: Vec::new() }, is_stored: false }))
    }

    /// It goes on in `waiting`, becomes one of the `clusters`, or has lost the race.
    pub fn step(
        self,
        lake: &mut Lake,
        waiting: &mut Vec<Takeover>,
        clusters: &mut Vec<Cluster>,
    ) -> Result<(), String> {
        if !self.is_stored {
            waiting.extend(lake.put(self.save.clone()).then_some(Takeover { is_stored: true, ..self }));
            return Ok(());
        }
        let Save { head, mut image, .. } = self.save;
        if lake.saves.keys().next_back() == Some(&head.number) {
            lake.log.push(format!("{} takes over with save {}", image.cluster_id, head.number));
            restore::took_over(&mut image, head.id, head.number, 0);
            let records = lake.records(&image)?;
            clusters.push(Cluster::of(image, records));
        }
        Ok(())
    }
}
