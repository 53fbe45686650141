//! The client of AWS Glue's Data Catalog: JSON over POST, signed with the bucket's keys.
//! An *entry* is a table in Glue, which points to the metadata file of one version of an Iceberg table.
//!
//! Invariants:
//! - Each update has the `VersionId` that was read, and `SkipArchive`, because Glue keeps only 100,000 versions of a table.
//! - An entry is never deleted to be replaced, because queries would fail in between.

mod entry;

use super::catalog::{
    Catalog, CatalogConnection, LoadedEntry, PAGES_MAX, StrayEntry, TargetVersion, items, one_line_message,
    text,
};
use super::machine::EntryOrigin;
use lipno_broker::config::catalogs::GlueConfig;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tiering::LakeError::{self, Conflict, Refused, Retry};
use tiering::store::{ServiceCall, ServiceClient, ServiceReply};

/// A name that no table has, because theirs have no `-`. Calls for it show the broker's rights without changing anything.
const PROBE: &str = "lipno-check-of-rights";
const MISSING: &str = "EntityNotFoundException";
const EXISTS: &str = "AlreadyExistsException";
const DENIED: &str = "AccessDeniedException";

pub struct GlueCatalog<'a> {
    connection: &'a CatalogConnection,
    config: &'a GlueConfig,
    url: String,
    region: &'a str,
}

/// A call that Glue has answered with an error, or not at all.
struct GlueFault {
    /// Glue's error code, such as `EntityNotFoundException`; empty without an answer.
    code: String,
    error: LakeError,
}

impl From<GlueFault> for LakeError {
    fn from(fault: GlueFault) -> LakeError {
        fault.error
    }
}

/// Reads an answer with an error. `resource` names what the action was for.
fn fault(action: &str, resource: &str, reply: &ServiceReply) -> GlueFault {
    let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    // The code may come as `namespace#Code:detail`.
    let code = reply.error_type.as_deref().unwrap_or_else(|| text(&body, "/__type"));
    let code =
        one_line_message(code.split(':').next().and_then(|code| code.rsplit('#').next()).unwrap_or_default());

    let whole = String::from_utf8_lossy(&reply.body);
    let message = [text(&body, "/Message"), text(&body, "/message"), &whole]
        .into_iter()
        .find(|message| !message.is_empty());
    let name = if code.is_empty() { format!("status {}", reply.status) } else { code.clone() };
    let said =
        format!("Glue answers {action} with {name}: {}", one_line_message(message.unwrap_or_default()));

    let error = match code.as_str() {
        "ConcurrentModificationException" | EXISTS | MISSING => Conflict(said.into()),
        DENIED | "AccessDenied" => {
            Refused(format!("the broker needs the IAM action glue:{action} on {resource}. {said}").into())
        }
        "UnrecognizedClientException"
        | "InvalidClientTokenId"
        | "InvalidSignatureException"
        | "SignatureDoesNotMatch"
        | "ExpiredTokenException" => {
            Retry(format!("check the broker's key and clock, and lake.glue.region. {said}").into())
        }
        "ThrottlingException" | "OperationTimeoutException" | "InternalServiceException" => {
            Retry(said.into())
        }
        _ if reply.status >= 500 || reply.status == 429 => Retry(said.into()),
        _ => Refused(said.into()),
    };
    GlueFault { code, error }
}

/// `None` in place of the error with this code.
fn unless(code: &str, answer: Result<Value, GlueFault>) -> Result<Option<Value>, LakeError> {
    match answer {
        Err(fault) if fault.code == code => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

/// Glue's URL from the config, the environment or the AWS profile; `None` means AWS's own. Fails if it is invalid.
pub fn endpoint(calls: &ServiceClient, config: &GlueConfig) -> Result<Option<String>, LakeError> {
    Ok(calls.endpoint("lake.glue.endpoint", config.endpoint.as_deref(), "glue")?)
}

impl<'a> GlueCatalog<'a> {
    pub fn new(
        connection: &'a CatalogConnection,
        config: &'a GlueConfig,
    ) -> Result<GlueCatalog<'a>, LakeError> {
        let region = config.region.as_ref().unwrap_or(&connection.calls.region);
        let url = endpoint(&connection.calls, config)?;
        let url = url.unwrap_or_else(|| connection.calls.at_aws("glue", region));
        tracing::info!("lake: Glue is at {url}, in region {region}");
        if *region != connection.calls.region {
            let bucket = &connection.calls.region;
            tracing::warn!(
                "lake.glue.region is {region}, but the bucket is in {bucket}: only Athena in {region} shows the tables"
            );
        }
        Ok(GlueCatalog { connection, config, url: format!("{url}/"), region })
    }

    /// Sends one signed request, and returns the JSON of its answer.
    async fn call(&self, action: &str, mut body: Value) -> Result<Value, GlueFault> {
        if let (Some(id), Some(body)) = (&self.config.catalog_id, body.as_object_mut()) {
            body.insert("CatalogId".into(), json!(id));
        }

        let headers = vec![
            ("content-type", "application/x-amz-json-1.1".into()),
            ("x-amz-target", format!("AWSGlue.{action}")),
        ];
        let signed_for = Some(("glue", self.region));
        let call =
            ServiceCall { method: "POST", url: &self.url, headers, body: body.to_string(), signed_for };

        let unanswered = |error| GlueFault { code: String::new(), error };
        let hint = |why| format!("{why}. Check lake.glue.region ({}) and the network", self.region);
        let reply = self.connection.send(call).await.map_err(|e| unanswered(e.map_text(hint)))?;
        match (reply.status, reply.body.is_empty()) {
            (200, true) => Ok(Value::Null),
            (200, false) => serde_json::from_slice(&reply.body).map_err(|_| {
                unanswered(Retry(format!("{} is not Glue, because its answer is no JSON", self.url).into()))
            }),
            _ => Err(fault(action, &format!("database {} in {}", self.config.database, self.region), &reply)),
        }
    }

    /// The members of a call for one table.
    fn table_request(&self, name: &str) -> Value {
        json!({ "DatabaseName": self.config.database, "Name": name })
    }

    fn update_request(&self, input: Value, version_id: &str) -> Value {
        json!({ "DatabaseName": self.config.database, "TableInput": input, "VersionId": version_id, "SkipArchive": true })
    }

    /// Creates the database if it is missing.
    async fn make_database(&self) -> Result<(), LakeError> {
        let name = &self.config.database;
        match unless(MISSING, self.call("GetDatabase", json!({ "Name": name })).await)? {
            Some(answer) if answer.get("Database").is_some() => Ok(()),
            Some(_) => {
                Err(Retry(format!("{} is not Glue, because its answer has no database", self.url).into()))
            }
            None => {
                let created = self.call("CreateDatabase", json!({ "DatabaseInput": { "Name": name } })).await;
                unless(EXISTS, created).map(drop)
            }
        }
    }
}

impl Catalog for GlueCatalog<'_> {
    /// Creates the database if it is missing, and tries the broker's rights without changing a table.
    async fn check(&self) -> Result<(), LakeError> {
        self.make_database().await?;

        let probes = [
            ("GetTable", self.table_request(PROBE)),
            ("UpdateTable", self.update_request(json!({ "Name": PROBE }), "0")),
            ("DeleteTable", self.table_request(PROBE)),
        ];
        let mut missing_rights = Vec::new();
        for (action, body) in probes {
            match self.call(action, body).await {
                // Lake Formation and other accounts deny any call for a table that does not exist, so that says nothing.
                Err(GlueFault { error: Refused(why), code })
                    if code == DENIED
                        && !why.to_string().contains("Lake Formation")
                        && !why.to_string().contains("resource-based") =>
                {
                    missing_rights.push(why.to_string());
                }
                Err(GlueFault { error: away @ Retry(_), .. }) => return Err(away),
                _ => {}
            }
        }
        if missing_rights.is_empty() { Ok(()) } else { Err(Refused(missing_rights.join("; ").into())) }
    }

    async fn read(&self, name: &str) -> Result<Option<LoadedEntry>, LakeError> {
        let Some(mut answer) = unless(MISSING, self.call("GetTable", self.table_request(name)).await)? else {
            return Ok(None);
        };
        let body = answer
            .get_mut("Table")
            .ok_or_else(|| Retry("Glue answers GetTable without a table".into()))?
            .take();
        let entry = entry::read(self.connection, &body);
        // `is_whole` is false only for a catalog that was asked to leave out older snapshots.
        Ok(Some(LoadedEntry { location: entry.file.clone(), entry, body, is_whole: true }))
    }

    async fn create(&self, name: &str, target: &TargetVersion) -> Result<(), LakeError> {
        // Null: there is no former entry whose description, owner and the like would be kept.
        let input = entry::input(name, &Value::Null, target, &self.connection.cluster_id);
        let body = json!({ "DatabaseName": self.config.database, "TableInput": input });
        if unless(MISSING, self.call("CreateTable", body.clone()).await)?.is_none() {
            self.make_database().await?;
            // The other tables' entries have gone with the database; this has them all published again.
            self.connection.was_emptied.set(true);
            self.call("CreateTable", body).await?;
        }
        Ok(())
    }

    async fn update(&self, name: &str, found: &LoadedEntry, target: &TargetVersion) -> Result<(), LakeError> {
        let version_id = text(&found.body, "/VersionId");
        if version_id.is_empty() {
            return Err(Refused(
                "Glue gives the table no VersionId, so an update could undo a newer one".into(),
            ));
        }

        let input = entry::input(name, &found.body, target, &self.connection.cluster_id);
        Ok(self.call("UpdateTable", self.update_request(input, version_id)).await.map(drop)?)
    }

    async fn delete(&self, name: &str) -> Result<(), LakeError> {
        unless(MISSING, self.call("DeleteTable", self.table_request(name)).await).map(drop)
    }

    /// The entries that this cluster has made and that are not `wanted` any more.
    async fn strays(&self, wanted: &BTreeSet<String>) -> Result<Vec<StrayEntry>, LakeError> {
        let mut body = json!({ "DatabaseName": self.config.database, "MaxResults": 100 });
        let mut strays = Vec::new();
        for _ in 0..PAGES_MAX {
            let Some(page) = unless(MISSING, self.call("GetTables", body.clone()).await)? else {
                return Ok(strays);
            };
            for table in items(&page, "/TableList") {
                let name = text(table, "/Name");
                // `Changed` is an entry of ours through which an engine has committed.
                let is_ours = matches!(
                    entry::read(self.connection, table).origin,
                    EntryOrigin::Ours | EntryOrigin::Changed
                );
                if is_ours && !wanted.contains(name) {
                    strays.push(StrayEntry { name: name.to_string(), read_error: None });
                }
            }

            let token = text(&page, "/NextToken");
            if token.is_empty() {
                return Ok(strays);
            }
            if let Some(members) = body.as_object_mut() {
                members.insert("NextToken".into(), json!(token));
            }
        }
        Err(Refused(format!("Glue's list of tables has more than {PAGES_MAX} pages").into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_read_in_each_form_that_aws_sends() {
        let fault_of = |status, header: Option<&str>, body: &'static str| {
            fault(
                "GetTable",
                "shop",
                &ServiceReply { status, error_type: header.map(String::from), body: body.into() },
            )
        };
        assert_eq!(
            fault_of(400, None, r#"{"__type":"com.amazonaws.glue#EntityNotFoundException"}"#).code,
            MISSING
        );
        assert_eq!(fault_of(400, Some("AlreadyExistsException:http://internal/"), "{}").code, EXISTS);
        let throttled = fault_of(400, None, r#"{"__type":"ThrottlingException","message":"Rate\nexceeded"}"#);
        assert_eq!(
            throttled.error,
            Retry("Glue answers GetTable with ThrottlingException: Rate exceeded".into())
        );
        assert_eq!(
            fault_of(502, None, "<h1>Bad</h1>").error,
            Retry("Glue answers GetTable with status 502: <h1>Bad</h1>".into())
        );
        assert!(
            matches!(fault_of(400, Some(DENIED), "").error, Refused(why) if why.to_string().contains("IAM action glue:GetTable on shop"))
        );
    }
}
