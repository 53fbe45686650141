//! Shows and changes quotas, as `lipno quota` does.

use super::request::{self, Answer, Params, bad};
use crate::http::auth::rights::Caller;
use crate::quota_text;
use axum::body::Body;
use axum::{Extension, Json};
use lipno_broker::quotas::change;
use metadata::quota::QuotaEntity;
use rules::quota::entity;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

pub async fn list(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let image = caller.broker.metadata.image();
    let is_found = q.search();
    let all = Vec::from_iter(image.quotas.iter().filter(|(entity, _)| is_found(&entity.to_string())));
    let page = q.page(&all)?;

    let names = |entity: &QuotaEntity| {
        json!(BTreeMap::from_iter(entity.parts().map(|(kind, name)| (kind, name.text()))))
    };
    let items =
        page.items.iter().map(|(entity, values)| json!({ "entity": names(entity), "values": ***values }));
    Ok(Json(json!({ "quotas": page.with(items) })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    entity: BTreeMap<String, Option<String>>,
    /// As people write them. `None` removes a quota.
    values: BTreeMap<String, Option<String>>,
}

pub async fn alter(Extension(caller): Extension<Caller>, body: Body) -> Answer {
    let asked: Asked = request::body(body).await?;
    let whom = entity::entity(asked.entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref())))
        .map_err(bad)?;

    let mut values = Vec::new();
    for (name, text) in &asked.values {
        let key = quota_text::key(name).map_err(bad)?;
        let value = text.as_deref().map(|text| quota_text::value(key, text)).transpose().map_err(bad)?;
        values.push((key.name(), value));
    }
    if let Some(why) = quota_text::warning_about(&whom).filter(|_| asked.values.values().any(Option::is_some))
    {
        return Err(bad(why));
    }

    let checked = entity::change(whom, values).map_err(bad)?;
    caller.broker.audit.room().await;
    change::alter(&caller.broker, caller.access("AlterClientQuotas"), vec![checked]).await?;
    Ok(Json(json!({})))
}
