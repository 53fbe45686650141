//! AlterShareGroupOffsets (91), version 0. Sets where a share group without members goes on, and creates it if there is none.

use crate::broker::Broker;
use crate::groups::journaled::{self, Call, Failure, ShareCall};
use crate::request::Head;
use crate::security::{Kind, Op};
use protocol::ErrorCode;
use protocol::message::k91_alter_share_group_offsets::response::{
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};
use protocol::message::k91_alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use rules::groups::share::Place;
use std::sync::Arc;

/// Far beyond any log, and low enough to count on from.
const START_MAX: i64 = i64::MAX / 2;

async fn alter(
    broker: &Broker,
    head: &Head,
    q: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<Topic>, Failure> {
    let access = head.access(broker);
    access.group(Op::Read, &q.group_id)?;
    if q.group_id.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID.into());
    }

    let mut starts = Vec::new();
    let mut responses = Vec::new();
    for asked in &q.topics {
        let topic = access.topic(Op::Read, &asked.topic_name);
        let topic_id = topic.as_ref().map(|topic| topic.id.0).unwrap_or_default();
        let partitions = asked.partitions.iter().map(|asked| {
            let code = match &topic {
                Err(code) => *code,
                Ok(topic) if !topic.has(asked.partition_index) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Ok(_) if !(-1..=START_MAX).contains(&asked.start_offset) => ErrorCode::INVALID_REQUEST,
                Ok(_) => ErrorCode::NONE,
            };
            starts.extend(code.is_ok().then_some((
                Place { topic: topic_id, partition: asked.partition_index },
                asked.start_offset,
            )));
            Partition { partition_index: asked.partition_index, error_code: code.0, error_message: None }
        });
        responses.push(Topic {
            topic_name: asked.topic_name.clone(),
            topic_id,
            partitions: partitions.collect(),
        });
    }

    if !starts.is_empty() {
        journaled::raise_level(broker).await?;
        journaled::change(broker, head, &q.group_id, Call::Share(ShareCall::Reset(starts))).await?;
    }
    Ok(responses)
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let altered = alter(&broker, &head, &q).await;
    let code = altered.as_ref().map_or_else(|failure| failure.code, |_| ErrorCode::NONE);
    head.access(&broker).changed(Op::Read, Kind::Group, &q.group_id, "start offsets", code);

    match altered {
        Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(failure) => AlterShareGroupOffsetsResponse {
            error_code: code.0,
            error_message: failure.message,
            ..Default::default()
        },
    }
}
