//! ApiVersions (18), versions 0-4. Lists the APIs and features that this broker supports.
//!
//! The response header is always version 0. An unknown version gets UNSUPPORTED_VERSION (35) in a version 0 response, and the
//! connection stays open. Finalized are `transaction.version` 2 (the flow of KIP-890, for clients that know it) and
//! `group.version` 1 (the consumer protocol of KIP-848).

use crate::broker::Broker;
use crate::net::out::{Answer, Slices};
use crate::request::Head;
use bytes::Bytes;
use protocol::api::{self, SERVED};
use protocol::message::k18_api_versions::response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use protocol::message::k18_api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

/// A feature that clients choose their flow by, and its finalized level.
struct Feature {
    name: &'static str,
    min: i16,
    max: i16,
    level: i16,
}

const FEATURES: &[Feature] = &[
    // Lipno's metadata is not Kafka's, but admin tools infer the Kafka version from this level. 30 is that of 4.3.
    Feature { name: "metadata.version", min: 7, max: 30, level: 30 },
    Feature { name: "group.version", min: 0, max: 1, level: 1 },
    Feature { name: "share.version", min: 0, max: 2, level: 2 },
    Feature { name: "streams.version", min: 0, max: 1, level: 1 },
    Feature { name: "transaction.version", min: 0, max: 2, level: 2 },
];

/// Share groups and streams groups are on once all brokers know them.
fn is_on(broker: &Broker, f: &Feature) -> bool {
    !["share.version", "streams.version"].contains(&f.name)
        || broker.metadata.image().supports(metadata::GROUPS_LEVEL)
}

/// The finalized level of a feature; `None` if it is unknown.
pub fn level_of(broker: &Broker, name: &str) -> Option<i16> {
    FEATURES.iter().find(|f| f.name == name).map(|f| if is_on(broker, f) { f.level } else { 0 })
}

/// Clients before version 4 refuse a feature that begins at level 0: it is left out of their responses.
fn supported(f: &Feature) -> SupportedFeatureKey {
    SupportedFeatureKey { name: Str::from_static(f.name), min_version: f.min, max_version: f.max }
}

fn finalized(f: &Feature) -> FinalizedFeatureKey {
    FinalizedFeatureKey {
        name: Str::from_static(f.name),
        max_version_level: f.level,
        min_version_level: f.level,
    }
}

fn entry(key: i16) -> Option<ApiVersion> {
    let a = api::served(key)?;
    Some(ApiVersion { api_key: key, min_version: a.advertised_min, max_version: a.max })
}

/// The response to a version that does not exist. The body is not read.
pub fn unsupported(frame: &Bytes) -> Answer {
    let correlation = frame.get(4..8).and_then(|b| b.first_chunk()).map_or(0, |b| i32::from_be_bytes(*b));
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION.0,
        api_keys: entry(18).into_iter().collect(),
        ..Default::default()
    };
    Answer::encode(correlation, 0, &response, 0, Slices::new())
}

/// Kafka's pattern for client names: a letter or digit at both ends, '-' and '.' between.
fn is_valid(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next())
        && edge(text.chars().last())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.'))
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: ApiVersionsRequest) -> ApiVersionsResponse {
    let named =
        head.version < 3 || (is_valid(&q.client_software_name) && is_valid(&q.client_software_version));
    if !named {
        return ApiVersionsResponse { error_code: ErrorCode::INVALID_REQUEST.0, ..Default::default() };
    }
    ApiVersionsResponse {
        api_keys: SERVED.iter().filter_map(|k| entry(*k)).collect(),
        supported_features: FEATURES
            .iter()
            .filter(|f| head.version >= 4 || f.min > 0)
            .map(supported)
            .collect(),
        finalized_features_epoch: 1,
        finalized_features: FEATURES.iter().filter(|f| is_on(&broker, f)).map(finalized).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_names() {
        for good in ["librdkafka", "apache-kafka-java", "2.16.0", "a"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "ä"] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
