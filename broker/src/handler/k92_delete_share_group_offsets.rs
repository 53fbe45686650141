//! DeleteShareGroupOffsets (92), version 0. A share group without members forgets where it was in some topics.

use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure, ShareCall};
use crate::request::Head;
use crate::security::{Kind, Op};
use protocol::ErrorCode;
use protocol::message::k92_delete_share_group_offsets::response::DeleteShareGroupOffsetsResponseTopic as Topic;
use protocol::message::k92_delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use std::collections::BTreeSet;
use std::sync::Arc;

async fn delete(
    broker: &Broker,
    head: &Head,
    q: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<Topic>, Failure> {
    let access = head.access(broker);
    access.group(Op::Delete, &q.group_id)?;
    if q.group_id.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID.into());
    }

    let ids = Vec::from_iter(
        q.topics.iter().map(|asked| access.topic(Op::Read, &asked.topic_name).map(|topic| topic.id.0)),
    );
    let call = Call::Share(ShareCall::Forget(ids.iter().flatten().copied().collect()));
    let forgotten = match journaled::change(broker, head, &q.group_id, call).await? {
        Answer::Forgotten(topics) => BTreeSet::from_iter(topics),
        other => return journaled::unexpected(other),
    };

    let responses = q.topics.iter().zip(ids).map(|(asked, id)| {
        let topic = Topic {
            topic_name: asked.topic_name.clone(),
            topic_id: id.unwrap_or_default(),
            ..Default::default()
        };
        match id {
            Ok(id) if forgotten.contains(&id) => topic,
            Ok(_) => {
                let error_message = Some("The group has no offsets in this topic.".into());
                Topic { error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, error_message, ..topic }
            }
            Err(code) => Topic { error_code: code.0, ..topic },
        }
    });
    Ok(responses.collect())
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = delete(&broker, &head, &q).await;
    let code = deleted.as_ref().map_or_else(|failure| failure.code, |_| ErrorCode::NONE);
    head.access(&broker).changed(Op::Delete, Kind::Group, &q.group_id, "start offsets", code);

    match deleted {
        Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(failure) => DeleteShareGroupOffsetsResponse {
            error_code: code.0,
            error_message: failure.message,
            ..Default::default()
        },
    }
}
