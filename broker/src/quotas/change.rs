//! Sets and removes quotas, for AlterClientQuotas and the console. The caller has authorized the change.

use crate::broker::Broker;
use crate::error_of::of_refusal;
use crate::security::{Access, Kind, Op};
use crate::topic_admin::{self, Failed};
use metadata::quota::{QuotaChange, may_have_quotas};
use metadata::{CLUSTER_NAME, Command};

/// Like `user=alice: producer_byte_rate=1000, consumer_byte_rate removed`.
fn described(change: &QuotaChange) -> String {
    let values = change.values.iter().map(|(key, value)| match value {
        Some(value) => format!("{}={value}", key.name()),
        None => format!("{} removed", key.name()),
    });
    format!("{}: {}", change.entity, Vec::from_iter(values).join(", "))
}

/// Commits all or none. They are in force on this broker when this returns, and each goes to the audit log.
pub async fn alter(broker: &Broker, access: Access<'_>, mut changes: Vec<QuotaChange>) -> Result<(), Failed> {
    topic_admin::catch_up(broker).await?;
    let image = broker.metadata.image();

    // Removing what is not there must not raise the level.
    changes.retain(|change| {
        change.values.values().any(Option::is_some) || image.quotas.contains_key(&change.entity)
    });
    if changes.is_empty() {
        return Ok(());
    }
    may_have_quotas(&image).map_err(|refusal| (of_refusal(&refusal), refusal.to_string()))?;

    let details = Vec::from_iter(changes.iter().map(described));
    let result = topic_admin::propose(broker, Command::AlterQuotas(changes)).await.map(drop);
    for detail in details {
        access.changed(Op::AlterConfigs, Kind::Cluster, CLUSTER_NAME, &detail, topic_admin::code_of(&result));
    }
    result
}
