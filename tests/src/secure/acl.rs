//! ACLs in the numbers of Kafka's protocol, and the calls that create, delete and list them.

use crate::client::{CallError, Client, refusal};
use protocol::message::k29_describe_acls::DescribeAclsRequest;
use protocol::message::k30_create_acls::request::{AclCreation, CreateAclsRequest};
use protocol::message::k31_delete_acls::request::{DeleteAclsFilter, DeleteAclsRequest};

const ANY: i8 = 1;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    All = 2,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    TwoPhaseCommit = 15,
}

/// What an ACL is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum On<'a> {
    Topic(&'a str),
    Group(&'a str),
    Transaction(&'a str),
    Cluster,
}

/// An ACL as CreateAcls has it.
#[derive(Clone, Debug, PartialEq)]
pub struct Acl(pub AclCreation);

impl Acl {
    /// For `User:<user>` at any host, on exactly this name.
    pub fn allow(user: &str, op: Op, on: On<'_>) -> Acl {
        let (resource_type, name) = match on {
            On::Topic(name) => (2, name),
            On::Group(name) => (3, name),
            On::Cluster => (4, "kafka-cluster"),
            On::Transaction(name) => (5, name),
        };
        Acl(AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type: LITERAL,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: op as i8,
            permission_type: ALLOW,
        })
    }

    pub fn deny(user: &str, op: Op, on: On<'_>) -> Acl {
        Acl(AclCreation { permission_type: DENY, ..Acl::allow(user, op, on).0 })
    }

    pub fn prefixed(self) -> Acl {
        Acl(AclCreation { resource_pattern_type: PREFIXED, ..self.0 })
    }

    pub fn at_host(self, host: &str) -> Acl {
        Acl(AclCreation { host: host.into(), ..self.0 })
    }
}

/// The request that creates these ACLs.
pub fn creation(acls: &[Acl]) -> CreateAclsRequest {
    CreateAclsRequest { creations: acls.iter().map(|a| a.0.clone()).collect() }
}

/// The request that deletes exactly these ACLs.
pub fn deletion(acls: &[Acl]) -> DeleteAclsRequest {
    let filter = |Acl(a): Acl| DeleteAclsFilter {
        resource_type_filter: a.resource_type,
        resource_name_filter: Some(a.resource_name),
        pattern_type_filter: a.resource_pattern_type,
        principal_filter: Some(a.principal),
        host_filter: Some(a.host),
        operation: a.operation,
        permission_type: a.permission_type,
    };
    DeleteAclsRequest { filters: acls.iter().cloned().map(filter).collect() }
}

/// The request that lists every ACL.
pub fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

impl Client {
    pub fn create_acls(&mut self, acls: &[Acl]) -> Result<(), CallError> {
        let answer = self.ask(&creation(acls))?;
        answer.results.iter().try_for_each(|r| refusal(r.error_code, r.error_message.as_ref()))
    }

    /// An ACL that is not there is no error.
    pub fn delete_acls(&mut self, acls: &[Acl]) -> Result<(), CallError> {
        let answer = self.ask(&deletion(acls))?;
        answer.filter_results.iter().try_for_each(|r| refusal(r.error_code, r.error_message.as_ref()))
    }

    /// All ACLs, in the broker's order.
    pub fn acls(&mut self) -> Result<Vec<Acl>, CallError> {
        let answer = self.ask(&all_acls())?;
        refusal(answer.error_code, answer.error_message.as_ref())?;
        let mut all = Vec::new();
        for r in answer.resources {
            all.extend(r.acls.into_iter().map(|a| {
                Acl(AclCreation {
                    resource_type: r.resource_type,
                    resource_name: r.resource_name.clone(),
                    resource_pattern_type: r.pattern_type,
                    principal: a.principal,
                    host: a.host,
                    operation: a.operation,
                    permission_type: a.permission_type,
                })
            }));
        }
        Ok(all)
    }
}
