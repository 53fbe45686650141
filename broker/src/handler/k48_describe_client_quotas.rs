//! DescribeClientQuotas (48), versions 0-1. Lists the quotas of the entities that match a filter.

use crate::broker::Broker;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::topic_admin;
use metadata::quota::{QuotaEntity, QuotaValues};
use protocol::Str;
use protocol::message::k48_describe_client_quotas::response::{EntityData, EntryData, ValueData};
use protocol::message::k48_describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use rules::quota::entity::{Component, Filter};
use std::sync::Arc;

/// The work of looking at one entity, as bytes that could be copied meanwhile.
const ENTITY_BYTES: usize = 64;

fn entry(entity: &QuotaEntity, values: &QuotaValues) -> EntryData {
    let parts = entity.parts().map(|(kind, name)| EntityData {
        entity_type: Str::from_static(kind),
        entity_name: name.text().map(Str::from),
    });
    let values =
        values.iter().map(|(key, value)| ValueData { key: Str::from_static(key.name()), value: *value });
    EntryData { entity: parts.collect(), values: values.collect() }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeClientQuotasRequest,
) -> Report<DescribeClientQuotasResponse> {
    let mut allowed = head.access(&broker).cluster(Op::DescribeConfigs).map_err(topic_admin::refused);
    if allowed.is_ok() {
        // Tools list what they have just set, often through another broker.
        allowed = topic_admin::catch_up(&broker).await;
    }

    let components = q.components.iter().map(|component| Component {
        kind: &component.entity_type,
        match_type: component.match_type,
        name: component.match_.as_deref(),
    });
    let filter = match allowed.and_then(|()| Filter::new(components, q.strict)) {
        Ok(filter) => filter,
        Err((code, why)) => {
            let error_message = Some(Str::from(why));
            let refused = DescribeClientQuotasResponse {
                error_code: code.0,
                error_message,
                entries: None,
                ..Default::default()
            };
            return Ok(refused.into());
        }
    };

    let image = broker.metadata.image();
    head.need(image.quotas.len() * ENTITY_BYTES)?;
    let mut entries = Items::new(&head);
    for (entity, values) in image.quotas.iter().filter(|(entity, _)| filter.matches(entity)) {
        entries.push(&entry(entity, values))?;
    }
    Ok(entries.within(DescribeClientQuotasResponse { error_message: None, ..Default::default() }))
}
