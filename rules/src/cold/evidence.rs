//! Judges by its saves whether a lake is the one that a cluster remembers, and whether a newer copy of the cluster has written it.
//!
//! Invariant: no clock takes part. The cluster's images from before and after the look allow for its own saves meanwhile.

use metadata::{Image, SaveHead};

/// What a look at the saves of one namespace has found.
#[derive(Clone, Debug, Default)]
pub struct SavesSeen {
    pub numbers: Vec<u64>,
    /// The newest save that can be read, and the clusters that its cluster was restored from.
    pub newest: Option<SaveHead>,
    pub former_clusters: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SavesVerdict {
    /// The lake has the cluster's last save, and nobody else has saved since.
    Remembered,
    /// The cluster has not saved yet, and no copy of it has.
    NeverSaved,
    /// The lake lacks the cluster's last save.
    Lacking,
    /// A copy of this cluster, or one that was restored from it, has saved later.
    Overtaken { by: String },
    /// An unrelated cluster saves here.
    Foreign { owner: String },
    /// The cluster has saved too often during the look.
    LookAgain,
}

impl SavesSeen {
    /// Whether these saves are of the image's cluster, or of one before or after it.
    pub fn are_related_to(&self, image: &Image) -> bool {
        self.newest.as_ref().is_some_and(|head| {
            head.cluster_id == image.cluster_id
                || self.former_clusters.contains(&image.cluster_id)
                || image.saves.former_clusters.contains(&head.cluster_id)
        })
    }

    /// `Overtaken` counts only if `after` has all that was committed when the look ended.
    pub fn judge(&self, before: &Image, after: &Image) -> SavesVerdict {
        let last = before.saves.number;
        let is_own = |head: &&SaveHead| {
            (before.saves.knows(head.id) || after.saves.knows(head.id)) && head.version <= after.version
        };

        match self.newest.as_ref().filter(|head| !is_own(head)) {
            Some(_) if !self.are_related_to(after) && last == 0 => SavesVerdict::NeverSaved,
            Some(head) if !self.are_related_to(after) => {
                SavesVerdict::Foreign { owner: head.cluster_id.clone() }
            }
            Some(head) if head.number >= after.saves.number => {
                SavesVerdict::Overtaken { by: head.cluster_id.clone() }
            }
            Some(head) if head.number >= last => SavesVerdict::LookAgain,
            Some(_) => SavesVerdict::Lacking,
            None if last == 0 => SavesVerdict::NeverSaved,
            None if self.numbers.contains(&last) => SavesVerdict::Remembered,
            None if last != after.saves.number => SavesVerdict::LookAgain,
            None => SavesVerdict::Lacking,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SavesVerdict::*;
    use super::*;
    use protocol::ids::Uuid;
    use std::sync::Arc;

    /// Cluster "a" after its save with this number, which is also the save's id.
    fn after_save(number: u8) -> Image {
        let mut image = Image { cluster_id: "a".into(), ..Image::default() };
        Arc::make_mut(&mut image.saves).number = number.into();
        Arc::make_mut(&mut image.saves).id = Uuid([number; 16]);
        image
    }

    fn saves_up_to(number: u8, cluster: &str) -> SavesSeen {
        let head = SaveHead {
            id: Uuid([number; 16]),
            number: number.into(),
            cluster_id: cluster.into(),
            ..SaveHead::default()
        };
        SavesSeen { numbers: (1..=number.into()).collect(), newest: Some(head), former_clusters: Vec::new() }
    }

    #[test]
    fn only_a_lake_that_ends_with_the_last_save_is_the_remembered_one() {
        let image = after_save(5);
        let restored = SavesSeen { former_clusters: vec!["a".into()], ..saves_up_to(6, "b") };

        assert_eq!(saves_up_to(5, "a").judge(&image, &image), Remembered);
        assert_eq!(saves_up_to(4, "a").judge(&image, &image), Lacking);
        assert_eq!(SavesSeen::default().judge(&image, &image), Lacking);
        assert_eq!(saves_up_to(6, "a").judge(&image, &image), Overtaken { by: "a".into() });
        assert_eq!(restored.judge(&image, &image), Overtaken { by: "b".into() });
        assert_eq!(saves_up_to(6, "b").judge(&image, &image), Foreign { owner: "b".into() });
    }

    #[test]
    fn a_folder_from_before_the_first_save_is_overtaken_only_by_its_own_cluster() {
        let image = after_save(0);

        assert_eq!(saves_up_to(1, "a").judge(&image, &image), Overtaken { by: "a".into() });
        assert_eq!(saves_up_to(1, "b").judge(&image, &image), NeverSaved);
    }

    #[test]
    fn a_cluster_that_saves_during_the_look_does_not_overtake_itself() {
        assert_eq!(saves_up_to(5, "a").judge(&after_save(5), &after_save(6)), Remembered);
        assert_eq!(saves_up_to(6, "a").judge(&after_save(5), &after_save(6)), Remembered);
        assert_eq!(saves_up_to(6, "a").judge(&after_save(5), &after_save(200)), LookAgain);
    }
}
