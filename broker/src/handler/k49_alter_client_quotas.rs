//! AlterClientQuotas (49), versions 0-1. The valid entries of a request take effect together, on this broker before the response.
//!
//! Differs: NaN, infinity and host names get INVALID_REQUEST (42).

use crate::broker::Broker;
use crate::quotas;
use crate::request::Head;
use crate::security::Op;
use crate::topic_admin::{self, Failed};
use metadata::quota::QuotaChange;
use protocol::message::k49_alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, request, response,
};
use protocol::{ErrorCode, Str};
use rules::quota::entity;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An entity as the client wrote it, with its parts sorted.
type Written = Vec<(Str, Option<Str>)>;

fn change(entry: &request::EntryData) -> Result<QuotaChange, String> {
    let parts = entry.entity.iter().map(|part| (part.entity_type.as_str(), part.entity_name.as_deref()));
    let values = entry.ops.iter().map(|op| (op.key.as_str(), (!op.remove).then_some(op.value)));
    entity::change(entity::entity(parts)?, values)
}

fn result(entity: Written, outcome: Result<(), Failed>) -> response::EntryData {
    let part = |(entity_type, entity_name)| response::EntityData { entity_type, entity_name };
    let (code, why) = outcome.err().unzip();
    response::EntryData {
        error_code: code.unwrap_or_default().0,
        error_message: why.map(Str::from),
        entity: entity.into_iter().map(part).collect(),
    }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let access = head.access(&broker);
    let right = access.cluster(Op::AlterConfigs).map_err(topic_admin::refused);

    // An entity that is named twice gets one error, as in Kafka.
    let mut asked = BTreeMap::<Written, Result<QuotaChange, Failed>>::new();
    for entry in &q.entries {
        let mut written = Vec::from_iter(
            entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())),
        );
        written.sort();

        let checked = match asked.contains_key(&written) {
            true => Err("the entity stands twice in the request".into()),
            false => change(entry),
        };
        asked.insert(written, right.clone().and(checked.map_err(|why| (ErrorCode::INVALID_REQUEST, why))));
    }

    let valid = Vec::from_iter(asked.values().flatten().cloned());
    let done = match q.validate_only || valid.is_empty() {
        true => Ok(()),
        false => quotas::change::alter(&broker, access, valid).await,
    };
    let entries = asked.into_iter().map(|(entity, checked)| result(entity, checked.and(done.clone())));
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}
