//! Shows and changes users and ACLs, as `lipno user` and `lipno acl` do.

use super::request::{self, Answer, Failure, Params, bad};
use crate::admin;
use crate::http::auth::rights::Caller;
use axum::body::Body;
use axum::http::StatusCode;
use axum::{Extension, Json};
use lipno_broker::config::Secret;
use lipno_broker::security::acls;
use metadata::Acl;
use rules::security::access::warning_about;
use serde::Deserialize;
use serde_json::json;

pub async fn users(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let (security, is_found) = (caller.broker.metadata.image().security.clone(), q.search());
    let (all, settings) =
        (Vec::from_iter(security.users.iter().filter(|(name, _)| is_found(name))), security.settings());
    let page = q.page(&all)?;
    let users = page.items.iter().map(|(name, user)| json!(admin::User::of(name, user, settings.as_ref())));
    Ok(Json(json!({ "users": page.with(users) })))
}

/// Without ACLs, or with those that allow what they do not name, anybody at the port could make a login for the Kafka listeners.
fn may_change(caller: &Caller) -> Result<(), Failure> {
    match caller.has_logged_in {
        true => Ok(()),
        false => {
            let why = "users and ACLs are changed only after a login; `lipno user` and `lipno acl` work without one";
            Err(Failure(StatusCode::FORBIDDEN, why.into()))
        }
    }
}

async fn change_user(caller: &Caller, name: &str, password: Option<Secret>, is_new: bool) -> Answer {
    may_change(caller)?;
    let done = admin::change_user(&caller.broker, &caller.who, name, password, is_new).await;
    done.map(|()| Json(json!({ "user": name }))).map_err(|why| Failure(StatusCode::CONFLICT, why))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Password {
    user: String,
    password: String,
    is_new: bool,
}

pub async fn set_password(Extension(caller): Extension<Caller>, body: Body) -> Answer {
    // The reason is left out, because it may quote the password.
    let wrong = |_| bad("the body must be JSON with user, password and is_new");
    let Password { user, password, is_new } = request::body(body).await.map_err(wrong)?;
    change_user(&caller, &user, Some(Secret::new(password)), is_new).await
}

pub async fn delete_user(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let name = q.needed("user")?;
    q.confirms(name)?;
    change_user(&caller, name, None, false).await
}

pub async fn acls(Extension(caller): Extension<Caller>, q: Params) -> Answer {
    let (security, is_found) = (caller.broker.metadata.image().security.clone(), q.search());
    let mut all =
        Vec::from_iter(security.acls.keys().filter(|acl| is_found(&acl.principal) || is_found(&acl.name)));
    all.sort_by_key(|acl| &acl.principal);
    let page = q.page(&all)?;
    Ok(Json(
        json!({ "acls": page.with(page.items.iter().map(|acl| json!(acl))), "settings": security.settings() }),
    ))
}

pub async fn add_acl(Extension(caller): Extension<Caller>, body: Body) -> Answer {
    may_change(&caller)?;
    let acl: Acl = request::body(body).await?;
    let warning = warning_about(&acl);
    acls::alter(&caller.broker, &caller.who, vec![acl], Vec::new()).await?;
    Ok(Json(json!({ "warning": warning })))
}

pub async fn remove_acl(Extension(caller): Extension<Caller>, q: Params, body: Body) -> Answer {
    may_change(&caller)?;
    let acl: Acl = request::body(body).await?;
    q.confirms(&acl.principal)?;
    acls::alter(&caller.broker, &caller.who, Vec::new(), vec![acl]).await?;
    Ok(Json(json!({})))
}
