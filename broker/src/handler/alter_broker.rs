//! Changes a broker's configs at run time, for IncrementalAlterConfigs (44) and AlterConfigs (33).
//!
//! Like Kafka: an invalid value gets INVALID_REQUEST (42), not INVALID_CONFIG, and the empty resource name means all brokers.
//! Differs: an unknown config name is refused, where Kafka stores it.

use super::k44_incremental_alter_configs::{APPEND, DELETE, SET, SUBTRACT, changed_list};
use crate::broker::Broker;
use crate::config::broker::topic_config_of;
use crate::config::dynamic::{Layer, check_name};
use crate::config::{Kind, topic};
use crate::log_text;
use crate::topic_admin::{self, Failed};
use metadata::{Command, Resource};
use protocol::ErrorCode;
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};

fn refused(why: impl ToString) -> Failed {
    (ErrorCode::INVALID_REQUEST, why.to_string())
}

/// The config's value after a change; `None` if the change has no effect.
fn value(broker: &Broker, layer: &Layer, c: &AlterableConfig) -> Result<Option<String>, Failed> {
    let name = c.name.as_str();
    let text = c.value.as_ref().ok_or_else(|| refused(format!("{name}: a value is needed")))?.trim();
    if c.config_operation == SET {
        return Ok(Some(text.to_string()));
    }
    let list = topic_config_of(name).and_then(topic::definition).filter(|d| d.kind == Kind::List);
    let why = || format!("{name}: only list configs can be appended to or subtracted from");
    let list = list.ok_or_else(|| (ErrorCode::INVALID_CONFIG, why()))?;
    let live = broker.live.load();
    let now = layer.get(name).map_or_else(|| live.topic_defaults.value(list).0, String::as_str);
    Ok(changed_list(now, text, c.config_operation == APPEND))
}

pub async fn alter(broker: &Broker, r: &AlterConfigsResource, validate_only: bool) -> Result<(), Failed> {
    let (name, me) = (r.resource_name.to_string(), broker.me.0.to_string());
    if !name.is_empty() && name != me {
        let name = log_text::logged(&name);
        return Err(refused(format!("this is broker {me}, and the request is for broker {name}")));
    }
    let image = broker.metadata.image();
    let layer = |name: &str| image.configs.get(&Resource::Broker(name.to_string())).map(|l| (**l).clone());
    let mut after = layer(&name).unwrap_or_default();
    let mut changes: Vec<(String, Option<String>)> = Vec::new();
    for c in &r.configs {
        if changes.iter().any(|(k, _)| k.as_str() == c.name.as_str()) {
            return Err(refused(format!("{} stands twice", log_text::logged(&c.name))));
        }
        let change = match c.config_operation {
            DELETE if !after.contains_key(c.name.as_str()) => continue,
            DELETE => None,
            SET | APPEND | SUBTRACT => {
                check_name(&c.name).map_err(refused)?;
                let Some(value) = value(broker, &after, c)? else { continue };
                Some(value)
            }
            _ => return Err(refused(format!("{}: there is no such operation", log_text::logged(&c.name)))),
        };
        match &change {
            Some(v) => after.insert(c.name.to_string(), v.clone()),
            None => after.remove(c.name.as_str()),
        };
        changes.push((c.name.to_string(), change));
    }
    let (of_all, own) = if name.is_empty() { (Some(after), layer(&me)) } else { (layer(""), Some(after)) };
    broker.live.with(of_all.as_ref(), own.as_ref()).map_err(refused)?;
    if !validate_only && !changes.is_empty() {
        let resource = Resource::Broker(name);
        topic_admin::propose(broker, Command::AlterConfigs { resource, topic: None, changes }).await?;
    }
    Ok(())
}
