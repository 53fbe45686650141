//! The registry's subjects and versions, and messages decoded by their schemas.

use super::Console;
use super::request::{Answer, Failure, Params, unavailable};
use crate::http::auth::rights::Caller;
use crate::http::registry::{plain, sees};
use crate::schema_text::{differences, readable};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::{Extension, Json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use lipno_broker::browse::{Content, Message};
use lipno_broker::topics::TopicEntry;
use registry::{Answer as Told, Call, Setting, Version, VersionFilter, VersionSelector};
use schemas::frame::{Framed, KEY_HEADER, VALUE_HEADER};
use schemas::tape::Tape;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::columns::learn::SchemaNeed;
use tiering::columns::{KnownSchema, RecordSide, SchemaName};

/// Messages are shown without their schemas if those take longer.
const SCHEMAS_WAIT: Duration = Duration::from_secs(2);
/// The most schemas for one page, and the most bytes of a decoded part: in a list, and alone.
const SCHEMAS_MAX: usize = 16;
const SHOWN_BYTES_MAX: (usize, usize) = (4_096, 4 << 20);

async fn ask(caller: &Caller, call: Call) -> Result<Told, Failure> {
    let failed = |e: registry::Failure| {
        Failure(StatusCode::from_u16(e.status()).unwrap_or(StatusCode::CONFLICT), e.message)
    };
    lipno_broker::registry::ask(&caller.broker, &call).await.map_err(failed)
}

async fn version(caller: &Caller, subject: &str, which: VersionSelector) -> Result<Arc<Version>, Failure> {
    match ask(caller, Call::Version(subject.into(), which, VersionFilter::Living)).await? {
        Told::Versions(mut all) => all.pop(),
        _ => None,
    }
    .ok_or_else(|| unavailable("the registry's answer has no version"))
}

pub(super) async fn list(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let mut all = if let Told::Subjects(all) = ask(&caller, Call::Subjects(VersionFilter::Living)).await? {
        all
    } else {
        Vec::new()
    };
    let (is_found, image) = (q.search(), caller.broker.metadata.image());
    all.retain(|(subject, _)| is_found(subject) && sees(&caller, subject));
    let page = q.page(&all)?;
    let one = async |(subject, n): &(String, i32)| {
        let (v, topic) = (
            version(&caller, subject, VersionSelector::Number(*n)).await.ok(),
            Some(registry::topic_of(subject)).filter(|name| image.topic(name).is_some()),
        );
        json!({ "name": subject, "version": n, "topic": topic, "id": v.as_ref().map(|v| v.content.id), "format": v.map(|v| v.content.schema_type) })
    };
    let subjects = page.with(futures::future::join_all(page.items.iter().map(one)).await.into_iter());
    Ok(Json(json!({
        "subjects": subjects,
        "is_foreign": image.topic(registry::TOPIC).is_some() && image.own_schemas().is_none(),
        "has_outside": !caller.broker.config.schemas.urls.is_empty(),
    })))
}

pub(super) async fn one(
    Extension(caller): Extension<Caller>,
    Path(subject): Path<String>,
    q: Params,
) -> Answer {
    let subject = plain(&subject);
    let v = version(
        &caller,
        subject,
        q.number("version")?.map_or(VersionSelector::Latest, VersionSelector::Number),
    )
    .await?;
    let all = if let Told::Numbers(all) =
        ask(&caller, Call::Versions(subject.into(), VersionFilter::Living)).await?
    {
        all
    } else {
        Vec::new()
    };
    let against = q.number("against")?.or(all.iter().copied().rfind(|n| *n < v.content.version));
    let (text, old) = match against {
        Some(n) => (
            readable(&v.content),
            readable(&version(&caller, subject, VersionSelector::Number(n)).await?.content),
        ),
        None => (readable(&v.content), String::new()),
    };
    let config =
        ask(&caller, Call::Setting { which: Setting::Config, subject: subject.into(), inherited: true })
            .await?;
    Ok(Json(json!({
        "version": v.content.version,
        "id": v.content.id,
        "format": v.content.schema_type,
        "references": v.content.references,
        "versions": all,
        "compatibility": if let Told::Setting(config) = &config { config.get("compatibilityLevel") } else { None },
        "against": against,
        "differences": against.map(|_| differences(&old, &text)),
        "text": text,
    })))
}

fn bytes(content: &Content) -> Option<Vec<u8>> {
    let decoded = || BASE64.decode(content.base64.as_ref()?).ok();
    content.text.clone().map(String::into_bytes).or_else(decoded).filter(|_| !content.is_cut)
}

/// The part as JSON text.
fn decoded(
    known: &KnownSchema,
    bytes: &[u8],
    (framed, message): (Option<Framed<'_>>, &str),
    tape: &mut Tape,
) -> Result<String, String> {
    let (schema, mut json) = (known.schema()?, String::new());
    let (root, payload) =
        framed.map_or_else(|| Ok((schema.root(message)?, bytes.into())), |framed| schema.open(&framed))?;
    if schema.is_json() {
        return Ok(String::from_utf8_lossy(&payload).into());
    }
    schema.read(root, &payload, tape)?;
    // A part that its type cannot hold is shown as null, as in the table.
    let _ = tape.write_json(schema.types(), tape.get(0), &mut json);
    Ok(json)
}

/// The messages as JSON, in which each key and value with a schema has `decoded`: its `schema`, and `json` or `error`.
pub(super) async fn with_decoded(
    console: &Console,
    topic: &TopicEntry,
    messages: &[Message],
    is_whole: bool,
) -> Vec<Value> {
    let (registry, format) = (
        lake::table::schemas::of_topic(&console.broker, &console.lake.shared, topic.id),
        topic.config.load().lake_format.clone(),
    );
    let (mut out, mut known, mut tape) =
        (Vec::from_iter(messages.iter().map(|m| json!(m))), BTreeMap::new(), Tape::default());
    let until = tokio::time::Instant::now() + SCHEMAS_WAIT;
    for ((m, json), side) in messages.iter().zip(0..).flat_map(|m| RecordSide::BOTH.map(|side| (m, side))) {
        let (content, name) =
            if side == RecordSide::Key { (&m.key, KEY_HEADER) } else { (&m.value, VALUE_HEADER) };
        let Some(all) = content.as_ref().and_then(bytes) else { continue };
        let header = m
            .headers
            .iter()
            .rfind(|(key, _)| key.text.as_deref() == Some(name))
            .and_then(|(_, value)| bytes(value.as_ref()?));
        let (plain, framed) = (format.configured_schemas(side), Framed::of(&all, header.as_deref()));
        let named = plain.at(m.timestamp.saturating_mul(1000)).cloned();
        let framed = framed.filter(|_| named.is_none());
        let Some(name) = named.or(framed.map(|framed| SchemaName::Tag(framed.tag))) else { continue };
        if !known.contains_key(&name) && known.len() < SCHEMAS_MAX {
            let found = tokio::time::timeout_at(until, registry.schema(&name, SchemaNeed::default())).await;
            known.insert(name.clone(), found.ok().and_then(Result::ok).flatten());
        }
        let (Some(Some(schema)), most) =
            (known.get(&name), if is_whole { SHOWN_BYTES_MAX.1 } else { SHOWN_BYTES_MAX.0 })
        else {
            continue;
        };
        let mut shown = json!({ "schema": name, "format": schema.source.format });
        let (key, text) = decoded(schema, &all, (framed, &plain.message), &mut tape)
            .map_or_else(|why| ("error", why), |json| ("json", json));
        shown
            .as_object_mut()
            .map(|members| members.insert(key.into(), text.get(..text.floor_char_boundary(most)).into()));
        out.get_mut(json)
            .and_then(|m| m.get_mut(side.name())?.as_object_mut())
            .map(|members| members.insert("decoded".into(), shown));
    }
    out
}
