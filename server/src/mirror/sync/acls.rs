//! Copies the source's ACLs of topics, groups and transactional ids, for a mirror with `--acls`.
//!
//! Invariant: all changes are one command, so that no ALLOW is in force without the DENY that limits it.

use super::Round;
use crate::mirror::{own_caller, propose};
use lipno_broker::security::Op;
use metadata::{Acl, Kind, MirrorChange};
use protocol::ErrorCode;
use protocol::message::k29_describe_acls::response::DescribeAclsResource;
use rules::security::access::Binding;
use std::collections::BTreeSet;
use wrong::Rule;

const KINDS: [Kind; 3] = [Kind::Topic, Kind::Group, Kind::TransactionalId];

/// Fails if one is not understood, because it may be a DENY.
fn read(resources: &[DescribeAclsResource]) -> Result<BTreeSet<Acl>, String> {
    let mut all = BTreeSet::new();
    for resource in
        resources.iter().filter(|resource| KINDS.iter().any(|kind| kind.code() == resource.resource_type))
    {
        for acl in &resource.acls {
            let binding = Binding {
                kind: resource.resource_type,
                name: &*resource.resource_name,
                pattern: resource.pattern_type,
                principal: &*acl.principal,
                host: &*acl.host,
                op: acl.operation,
                permission: acl.permission_type,
            };
            all.insert(binding.acl()?);
        }
    }
    Ok(all)
}

pub(super) async fn follow(round: &Round<'_>) -> Result<(), String> {
    if !round.mirror.settings.acls {
        return Ok(());
    }

    let context = round.context;
    let theirs = match context.source.acls().await {
        Err(_) if wrong::is(Rule::FailedListingRemovesAcls) => BTreeSet::new(),
        listed => read(&listed?)?,
    };
    let security = &round.image.security;
    let copied = security.mirrored_acls.get(&context.name).into_iter().flatten();

    let remove = Vec::from_iter(copied.filter(|acl| !theirs.contains(acl)).cloned());
    let add = Vec::from_iter(theirs.into_iter().filter(|acl| !security.acls.contains_key(acl)));
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }

    tracing::info!("the mirror {} adds {} ACLs and removes {}", context.name, add.len(), remove.len());
    context.broker.audit.room().await;
    let change = MirrorChange::Acls { add: add.clone(), remove: remove.clone() };
    propose(&context.broker, &context.name, change).await?;

    let caller = own_caller(&context.broker);
    for (api, acls) in [("CreateAcls", add), ("DeleteAcls", remove)] {
        for acl in acls {
            context.broker.audit.room().await;
            caller.access(api).changed(Op::Alter, acl.kind, &acl.name, &acl.to_string(), ErrorCode::NONE);
        }
    }
    Ok(())
}
