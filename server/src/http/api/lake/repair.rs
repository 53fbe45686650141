//! The route of `lipno lake repair`: finds the table that a name means, and checks the rights, which depend on that.
//!
//! Invariant: a caller without rights gets the same refusal whether a name exists or not.

use super::{Api, Failure, Parameters, bad, lines_of};
use crate::http::api::redirect;
use crate::http::auth::rights::{self, Caller, Need};
use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use lake::jobs::repair::{RepairOutcome, RepairPurpose, RepairReport, RepairRequest};
use lake::service::commands;
use lipno_broker::log_text::logged;
use lipno_broker::security::{Kind, Op};
use lipno_broker::topic_admin;
use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::TopicId;
use serde_json::json;
use tiering::LakeError;

pub const PATH: &str = "/lake/v1/topics/{topic}/repair";
pub const PARAMETERS: &str = "`as` (the name of a new topic), `from-folder` (a folder that no table has), `accept-gaps`, `live`, `lost-and-found` (true or false)";

fn flag(query: &Parameters, name: &str) -> Result<bool, Failure> {
    query
        .get(name)
        .map_or(Ok(false), |text| text.parse().map_err(|_| bad(format!("{name} must be true or false"))))
}

/// The topics whose tables a name may mean. A topic's name comes before a table's.
fn topics_named(image: &Image, name: &str, prefers_deleted: bool) -> Vec<TopicId> {
    let live = image.topic(name).map(|topic| topic.id);
    let tables = || image.lake.iter().filter(|(_, table)| !table.dropped);
    let had_name =
        |id: &TopicId| Some(*id) != live && rights::topic_name(image, *id).is_some_and(|own| own == name);
    let deleted: Vec<TopicId> = tables().map(|(id, _)| *id).filter(had_name).collect();

    match live {
        Some(live) if !prefers_deleted || deleted.is_empty() => vec![live],
        _ if !deleted.is_empty() => deleted,
        _ => tables().filter(|(_, table)| table.table == name).map(|(id, _)| *id).collect(),
    }
}

fn check_rights(caller: &Caller, image: &Image, request: &RepairRequest) -> Result<(), ErrorCode> {
    let access = caller.access(PATH);
    if request.purpose == RepairPurpose::Mend {
        return rights::allows_table(access, Op::Alter, image, request.topic);
    }
    rights::allows_table(access, Op::Read, image, request.topic)?;

    // Files in `lost+found/` may be those of the table that has their place.
    let folder = request.folder.as_deref().map(|folder| folder.trim_end_matches('/'));
    let is_aside = |location: &String| folder == Some(&tiering::layout::lost_and_found(location));
    for (topic, table) in &image.lake {
        if is_aside(&table.location) || table.beside().any(|(_, location, _)| is_aside(location)) {
            rights::allows_table(access, Op::Read, image, *topic)?;
        }
    }
    access.or_cluster(Op::Create).topic_name(Op::Create, &request.name)
}

/// Why a request that is allowed cannot be served. `topics` are all that its name may mean.
fn conflict(image: &Image, name: &str, topics: &[TopicId], request: &RepairRequest) -> Option<String> {
    let tables: Vec<&str> = topics.iter().filter_map(|id| Some(image.lake.get(id)?.table.as_str())).collect();
    match tables[..] {
        [] if request.purpose == RepairPurpose::Stray => None,
        [] => Some(format!("topic {name} has no table")),
        [_, _, ..] => Some(format!(
            "several deleted topics had this name. Name one of their tables: {}",
            tables.join(", ")
        )),
        [table] if request.purpose == RepairPurpose::Revive && image.closed.contains_key(&request.topic) => {
            Some(format!(
                "table {table} still waits for the last records of its topic. If it lacks files, first run `lipno lake repair {table}`"
            ))
        }
        _ => None,
    }
}

fn audit(caller: &Caller, source: &str, request: &RepairRequest, done: &Result<RepairReport, LakeError>) {
    let code = match done {
        Ok(report) if report.outcome != RepairOutcome::Done => return,
        done => super::outcome(done),
    };
    let (op, mut detail) = match request.purpose {
        RepairPurpose::Mend => (Op::Alter, "repair the table".to_string()),
        RepairPurpose::Revive => (Op::Create, format!("repair: bring back {source}")),
        RepairPurpose::Stray => (Op::Create, format!("repair: bring back folder {}", logged(source))),
        RepairPurpose::LostAndFound => (Op::Create, format!("repair: bring back lost+found of {source}")),
    };
    if let Some(report) = done.as_ref().ok().filter(|report| report.missing_offsets > 0) {
        detail.push_str(&format!(", without {} offsets", report.missing_offsets));
    }
    caller.access(PATH).changed(op, Kind::Topic, &request.name, &detail, code);
}

pub async fn handle(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    method: Method,
    query: Parameters,
) -> Result<Response, Failure> {
    let folder = query.get("from-folder").cloned();
    let new_name = query.get("as").or(folder.as_ref().and(Some(&name)));
    let accepts_gaps = flag(&query, "accept-gaps")?;
    let is_lost_and_found = flag(&query, "lost-and-found")?;
    new_name.map_or(Ok(()), |name| topic_admin::check_name(name)).map_err(|(_, why)| bad(why))?;
    let refusal = |code| Ok(caller.refusal(Need::Repair, code).answer(PATH));

    let image = api.broker.metadata.image();
    let mut topics =
        topics_named(&image, &name, new_name.is_some() && !is_lost_and_found && !flag(&query, "live")?);
    topics.retain(|id| caller.sees(&image, *id) || rights::topic_name(&image, *id) == Some(&name));
    if folder.is_some() {
        // An id without a name gives the table only to those who manage ACLs.
        topics = vec![TopicId(api.broker.fresh_uuid())];
    }
    let Some(&topic) = topics.first() else {
        let unknown = format!(
            "there is no topic {}, nor a table that it has left. For a folder that the cluster does not know, see --from-folder",
            logged(&name)
        );
        return caller
            .access(PATH)
            .topic_name(Op::Describe, &name)
            .map_or_else(refusal, |()| Err(Failure(StatusCode::NOT_FOUND, unknown)));
    };

    let purpose = match new_name {
        _ if folder.is_some() => RepairPurpose::Stray,
        _ if is_lost_and_found => RepairPurpose::LostAndFound,
        None if image.topics.contains_key(&topic) => RepairPurpose::Mend,
        _ => RepairPurpose::Revive,
    };
    let target = new_name.or(rights::topic_name(&image, topic)).unwrap_or(&name).clone();
    let request =
        RepairRequest { topic, folder, purpose, name: target, accepts_gaps, acts: method == Method::POST };
    if let Err(code) = check_rights(&caller, &image, &request) {
        return refusal(code);
    }
    if let Some(why) = conflict(&image, &name, &topics, &request) {
        return Err(Failure(StatusCode::CONFLICT, why));
    }

    let own = query.iter().filter(|(key, _)| {
        ["as", "accept-gaps", "from-folder", "live", "lost-and-found"].contains(&key.as_str())
    });
    let own = form_urlencoded::Serializer::new(String::new()).extend_pairs(own).finish();
    let url = format!("{}?{own}", PATH.replace("{topic}", &name));
    if let Some(answer) = redirect::to_owner(&api.broker, topic, url.trim_end_matches('?')) {
        return Ok(answer);
    }

    api.broker.audit.room().await;
    Ok(lines_of(api.rebuilds.clone(), caller.sender(), move |job| async move {
        let done = commands::repair(&api.broker, &api.lake, &request, &|| job.is_stopped()).await;
        if request.acts {
            audit(&caller, request.folder.as_ref().unwrap_or(&name), &request, &done);
        }
        Ok(json!(done?))
    }))
}
