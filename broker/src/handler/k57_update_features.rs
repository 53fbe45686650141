//! UpdateFeatures (57), versions 0-2. Feature levels are fixed: a request for the current level succeeds, any other is refused.

use super::k18_api_versions::level_of;
use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use protocol::message::k57_update_features::request::FeatureUpdateKey;
use protocol::message::k57_update_features::response::UpdatableFeatureResult;
use protocol::message::k57_update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

fn refusal(broker: &Broker, u: &FeatureUpdateKey) -> Option<String> {
    match level_of(broker, &u.feature) {
        Some(level) if level == u.max_version_level => None,
        Some(level) => {
            Some(format!("{} is at level {level}, which cannot be changed in this version", u.feature))
        }
        None => Some(format!("there is no feature {}", u.feature)),
    }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    if let Err(e) = head.access(&broker).cluster(Op::Alter) {
        return UpdateFeaturesResponse { error_code: e.0, ..Default::default() };
    }
    let all: Vec<(Str, Option<String>)> =
        q.feature_updates.iter().map(|u| (u.feature.clone(), refusal(&broker, u))).collect();
    // All updates succeed or fail together. Before version 2 success is reported for each.
    let failed = all.iter().find_map(|(_, why)| why.clone());
    let is_each_told = head.version < 2 && failed.is_none();
    let result = |(feature, _): (Str, _)| UpdatableFeatureResult {
        feature,
        error_message: None,
        ..Default::default()
    };
    UpdateFeaturesResponse {
        error_code: if failed.is_some() { ErrorCode::INVALID_UPDATE_VERSION.0 } else { ErrorCode::NONE.0 },
        error_message: failed.map(Str::from),
        results: all.into_iter().filter(|_| is_each_told).map(result).collect(),
        ..Default::default()
    }
}
