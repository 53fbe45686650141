//! Replica moves that operators request through Kafka's APIs or the HTTP port: reassignments, rebalancing and drains.
//!
//! Invariant: a call returns when the moves have begun, and the cluster completes them even if this broker fails. The decisions
//! are in `rules::cluster::moves`.

use crate::broker::Broker;
use crate::topic_admin::{self, Failed};
use metadata::machine::may_move;
use metadata::{Command, Duty, Image, Partition, Reassignment, Topic};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use rules::cluster::moves::{self, Obstacle};

/// How often a reassignment is proposed, because the cluster ignores it if its partition's ISR or leader changes meanwhile.
const ATTEMPTS: usize = 8;

/// Whether a topic is to have a table. One that this broker does not show yet counts as having one, which is the careful guess.
pub fn has_table(broker: &Broker, topic: &Topic) -> bool {
    broker.topics.by_id(topic.id).is_none_or(|t| crate::lake::wants(&t))
}

/// The commands that the cluster proposes next by itself, according to this image.
pub fn due(broker: &Broker, image: &Image) -> Vec<Command> {
    moves::due(image, &|t| has_table(broker, t))
}

/// Why the replicas of a broker cannot all move to others.
pub fn obstacle(broker: &Broker, image: &Image, id: BrokerId) -> Option<Obstacle> {
    moves::may_drain(image, id, &|t| has_table(broker, t)).err()
}

fn invalid(why: impl ToString) -> Failed {
    (ErrorCode::INVALID_REQUEST, why.to_string())
}

/// Gives partitions new targets, and returns those for which that did not work. `is_given` as in `Command::MoveReplicas`.
pub async fn reassign(
    broker: &Broker,
    mut wanted: Vec<Reassignment>,
    is_given: bool,
) -> Result<Vec<TopicPartition>, Failed> {
    for _ in 0..ATTEMPTS {
        for command in moves::commands(&wanted, is_given).collect::<Vec<_>>() {
            topic_admin::propose(broker, command).await?;
        }
        let image = broker.metadata.image();
        wanted.retain_mut(|m| {
            let missed = image.partition(m.partition).filter(|p: &&Partition| p.target() != m.to);
            missed.inspect(|p| m.partition_epoch = p.partition_epoch).is_some()
        });
    }
    Ok(wanted.into_iter().map(|m| m.partition).collect())
}

/// Notes that an operator has named the brokers of a new topic, so that the balancer spares it.
pub async fn note_placed(broker: &Broker, topic: TopicId) {
    let image = broker.metadata.image();
    let partition = TopicPartition { topic, partition: PartitionIndex(0) };
    let first = image.partition(partition).filter(|_| image.notes_placements() && image.brokers.len() > 1);
    let Some(to) = first.map(|first| first.replicas.clone()) else { return };

    // No partition has this epoch, so nothing moves, and an older release can read the command.
    let moves = vec![Reassignment { partition, partition_epoch: -1, to, elects: false }];
    if let Err((_, why)) = topic_admin::propose(broker, Command::MoveReplicas { moves, is_given: true }).await
    {
        tracing::info!("the balancer may move the replicas of the new topic {}: {why}", topic.0);
    }
}

/// The moves that even out replicas and leaders, with the image that they were planned by. Nothing is changed.
pub async fn plan(broker: &Broker) -> Result<(std::sync::Arc<Image>, Vec<Reassignment>), Failed> {
    topic_admin::catch_up(broker).await?;
    let image = broker.metadata.image();
    let moves = moves::rebalance(&image, &|t| has_table(broker, t));
    Ok((image, moves))
}

/// The moves that a drain of a broker would begin, with the image that they were planned by. Nothing is changed.
pub async fn plan_drain(broker: &Broker, id: BrokerId) -> Result<(Image, Vec<Reassignment>), Failed> {
    topic_admin::catch_up(broker).await?;
    let mut image = Image::clone(&broker.metadata.image());
    if let Some(why) = obstacle(broker, &image, id) {
        return Err(invalid(why));
    }
    image.brokers.get_mut(&id).into_iter().for_each(|b| b.duty = Duty::Draining);
    let moves = due(broker, &image).into_iter().flat_map(|command| match command {
        Command::MoveReplicas { moves, .. } => moves,
        _ => Vec::new(),
    });
    let moves = moves.collect();
    Ok((image, moves))
}

/// Begins the moves of a plan.
pub async fn rebalance(broker: &Broker, planned: Vec<Reassignment>) -> Result<(), Failed> {
    if planned.is_empty() {
        return Ok(());
    }
    may_move(&broker.metadata.image()).map_err(invalid)?;
    match reassign(broker, planned, false).await?.len() {
        0 => Ok(()),
        n => Err((
            ErrorCode::REQUEST_TIMED_OUT,
            format!("{n} partitions kept changing and were not moved: rebalance again"),
        )),
    }
}

/// Drains or decommissions a broker, or lets it serve again. The latter cancels its moves that have begun.
pub async fn set_duty(broker: &Broker, id: BrokerId, duty: Duty) -> Result<(), Failed> {
    topic_admin::catch_up(broker).await?;
    let image = broker.metadata.image();
    let Some(before) = image.brokers.get(&id).map(|b| b.duty) else {
        let mut members = broker.metadata.quorum().members.into_iter().filter(|_| duty == Duty::Leaving);
        return match members.find(|m| m.broker == id && !image.removed.contains(&m.raft_node)) {
            Some(m) => {
                topic_admin::propose(broker, Command::RemoveMember { id, disk: m.raft_node }).await.map(drop)
            }
            None => Err((ErrorCode::BROKER_ID_NOT_REGISTERED, Obstacle::Unknown(id.0).to_string())),
        };
    };
    if before == duty {
        return Ok(());
    }
    if let Some(why) = obstacle(broker, &image, id).filter(|_| duty != Duty::Serving) {
        return Err(invalid(why));
    }
    topic_admin::propose(broker, Command::SetDuty { id, duty }).await?;
    if duty == Duty::Serving {
        reassign(broker, moves::returning(&broker.metadata.image(), id), false).await?;
    }
    Ok(())
}
