//! Tells what a single broker has lost with a log dir of `log.dirs.forget`.
//!
//! Among several brokers the status says so, because a lost replica leaves the ISR. A single broker goes on leading.

use super::status::named;
use metadata::Image;
use protocol::ids::{BrokerId, TopicPartition};
use rules::cluster::boot::Found;

/// `found` is what this start found of each log.
pub fn tell_losses(image: &Image, me: BrokerId, found: &[(TopicPartition, Found)]) {
    let has_lost_dirs = image.brokers.get(&me).is_some_and(|broker| broker.has_lost_dirs);
    if !has_lost_dirs || !image.is_alone() {
        return;
    }

    if let Some(names) = partitions_in(Found::Nothing, image, found) {
        tracing::warn!(
            "a log dir is forgotten. These partitions have no log, and begin at offset 0: {names}"
        );
    }
    if let Some(names) = partitions_in(Found::Failed, image, found) {
        tracing::warn!(
            "a log dir is forgotten, and these partitions are offline: {names}. If the lake holds records that their logs \
             lack, stop the broker and run `lipno cluster recover --yes`; they then go on where their tables end"
        );
    }
}

/// The names of the partitions that were found in this state, if there are any. Those of users' topics come first.
fn partitions_in(state: Found, image: &Image, found: &[(TopicPartition, Found)]) -> Option<String> {
    let name_of =
        |id: &TopicPartition| Some(format!("{}-{}", image.topics.get(&id.topic)?.name, id.partition.0));
    let mut names: Vec<String> =
        found.iter().filter(|(_, found)| *found == state).filter_map(|(id, _)| name_of(id)).collect();
    names.sort_by_key(|name| name.starts_with('_'));

    let count = names.len();
    (count > 0).then(|| named(names.into_iter(), count))
}
