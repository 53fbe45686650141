//! Decides whose key signs, where AWS's rules and those of earlier brokers disagree.
//!
//! Invariants:
//! - A setup that works keeps its identity: the earlier choice stays unless it has no key or the bucket refuses it.
//! - Once the bucket has accepted an identity, that one stays for the life of the process.

use super::Bucket;
use super::issuers::Issuers;
use super::keys::RenewedKeys;
use super::profile::{KeyRules, Profiles};
use super::s3::briefly;
use super::sources::{self, KeySource};
use futures::future::BoxFuture;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::{CredentialProvider, Error};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// While the bucket has accepted neither identity, it is asked again after this long.
const AGAIN: Duration = Duration::from_secs(10);
const AGAIN_WITHOUT_KEY: Duration = Duration::from_secs(300);
const MANUAL: &str = "docs/operate/lake-storage.md, \"Keys\"";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Granted,
    Refused,
    NoKey,
    /// The store is away, or lacks the bucket.
    Unknown,
}

#[derive(Debug)]
struct Identity {
    source: KeySource,
    keys: AwsCredentialProvider,
    /// Signs with this identity, and gives up soon.
    trial: AmazonS3,
}

impl Identity {
    async fn access(&self, bucket: &Bucket) -> Access {
        if self.trial.credentials().get_credential().await.is_err() {
            return Access::NoKey;
        }
        if *bucket == Bucket::unused() {
            return Access::Granted;
        }

        let prefix = (!bucket.prefix.is_empty()).then(|| format!("{}/", bucket.prefix));
        let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
        // The client tells the status of a listing only in its text.
        let refusals = ["400 Bad Request", "401 Unauthorized", "403 Forbidden"];
        match self.trial.list_paginated(prefix.as_deref(), options).await.map_err(|e| e.to_string()) {
            Ok(_) => Access::Granted,
            Err(why) if refusals.iter().any(|status| why.contains(status)) => Access::Refused,
            Err(_) => Access::Unknown,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Decision {
    rules: KeyRules,
    /// `None` if it is final.
    until: Option<Instant>,
}

#[derive(Debug)]
struct ContestedKeys {
    bucket: Bucket,
    earlier: Identity,
    aws: Identity,
    decision: tokio::sync::Mutex<Option<Decision>>,
}

fn tell(source: &KeySource) {
    tracing::info!("the broker uses {source} for the lake's store");
}

fn warn_of_difference(kept: &KeySource, aws: &KeySource) {
    let cure = match (kept, aws) {
        (KeySource::Stored(_) | KeySource::Process(_), KeySource::Assumed { .. }) => {
            "move the key to another profile, and name that in source_profile beside role_arn"
        }
        (KeySource::Machine, KeySource::Stored(_) | KeySource::Process(_)) => {
            "name the profile in AWS_PROFILE, and write its settings in lower case without indentation"
        }
        (KeySource::Machine, _) => "take away the former's right to list the bucket",
        _ => "remove the former from its profile",
    };
    match aws {
        KeySource::Missing(why) => {
            tracing::warn!("the broker uses {kept} for the lake's store, because {why}: {MANUAL}")
        }
        _ => tracing::warn!(
            "the broker uses {kept} for the lake's store, but AWS's own tools would use {aws}. To use the latter, {cure}, \
             then restart: {MANUAL}"
        ),
    }
}

impl ContestedKeys {
    async fn decide(&self) -> Decision {
        let for_now = |rules| Decision { rules, until: Some(Instant::now() + AGAIN) };
        match self.earlier.access(&self.bucket).await {
            Access::Granted => {
                warn_of_difference(&self.earlier.source, &self.aws.source);
                Decision { rules: KeyRules::Earlier, until: None }
            }
            Access::Unknown => for_now(KeyRules::Earlier),
            earlier if self.aws.access(&self.bucket).await == Access::Granted => {
                tell(&self.aws.source);
                // The source of the earlier key may only have failed for a moment.
                let until = (earlier == Access::NoKey).then(|| Instant::now() + AGAIN_WITHOUT_KEY);
                Decision { rules: KeyRules::Aws, until }
            }
            Access::Refused => for_now(KeyRules::Earlier),
            Access::NoKey => for_now(KeyRules::Aws),
        }
    }

    async fn identity(&self) -> &Identity {
        let mut last = self.decision.lock().await;
        let decision = match last.filter(|last| last.until.is_none_or(|until| Instant::now() < until)) {
            Some(decision) => decision,
            None => *last.insert(self.decide().await),
        };
        if decision.rules == KeyRules::Aws { &self.aws } else { &self.earlier }
    }
}

impl CredentialProvider for ContestedKeys {
    type Credential = AwsCredential;

    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, Result<Arc<AwsCredential>, Error>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async { self.identity().await.keys.get_credential().await })
    }
}

/// The keys if neither the config nor the environment has one. `builder` is that of the bucket's clients.
pub(super) fn keys(
    bucket: &Bucket,
    builder: &AmazonS3Builder,
    issuers: Issuers,
) -> Result<AwsCredentialProvider, Error> {
    let issuers = Arc::new(issuers);
    let choose = |rules| sources::choose(&issuers.env, &Profiles::read(&issuers.env, rules), rules);
    let keys_of = |source: &KeySource, rules| -> Result<AwsCredentialProvider, Error> {
        Ok(match source {
            KeySource::Machine => builder.clone().build()?.credentials().clone(),
            _ => Arc::new(RenewedKeys::new(issuers.clone(), rules, Duration::MAX)),
        })
    };

    let earlier = choose(KeyRules::Earlier);
    let aws = choose(KeyRules::Aws);
    if earlier == aws || matches!(earlier, KeySource::Missing(_)) {
        tell(&aws);
        return keys_of(&aws, KeyRules::Aws);
    }

    let identity = |source: KeySource, rules| -> Result<Identity, Error> {
        let keys = keys_of(&source, rules)?;
        let trial = builder.clone().with_retry(briefly());
        // The machine's own keys would wait for minutes where there is no instance.
        let trial = if source == KeySource::Machine { trial } else { trial.with_credentials(keys.clone()) };
        Ok(Identity { source, keys, trial: trial.build()? })
    };
    Ok(Arc::new(ContestedKeys {
        bucket: bucket.clone(),
        earlier: identity(earlier, KeyRules::Earlier)?,
        aws: identity(aws, KeyRules::Aws)?,
        decision: Default::default(),
    }))
}
