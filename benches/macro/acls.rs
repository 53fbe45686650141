//! Measures the cost of authorization among 10,000 ACLs, both in this process and as part of a broker's produce requests.
//!
//! Invariant: every check that is timed must be allowed by an ACL, never because the user is a super user.

use crate::broker::Broker;
use crate::conn::Conn;
use crate::produce::{Load, Producer, Until};
use crate::row::Context;
use crate::{admin, clock, results};
use metadata::{Acl, Kind, Op, Security};
use protocol::message::k30_create_acls::request::AclCreation;
use protocol::message::k30_create_acls::{CreateAclsRequest, CreateAclsResponse};
use rules::security::access::{Memo, Rules, pattern_code, permission_code};
use std::hint::black_box;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

const USERS: usize = 1_000;
const ACLS_A_USER: usize = 10;
const DECISIONS_A_SECOND: f64 = 50_000.0;

/// The first one is who the load generator is to a broker.
fn principal(user: usize) -> String {
    if user == 0 { "User:ANONYMOUS".into() } else { format!("User:service-{user}") }
}

fn topic(user: usize, n: usize) -> String {
    format!("team-{user}-events-{n}")
}

/// Half of them are prefixes, and the last one of each user denies.
fn acls() -> impl Iterator<Item = Acl> {
    (0..USERS).flat_map(|user| {
        (0..ACLS_A_USER).map(move |n| Acl {
            kind: Kind::Topic,
            name: topic(user, n),
            is_prefix: n % 2 == 0,
            principal: principal(user),
            host: "*".into(),
            op: Op::Write,
            allows: n + 1 < ACLS_A_USER,
        })
    })
}

/// Per cent of a core. Each user has a connection, and they take turns, which is hardest on the processor's caches.
fn deciding(rules: &Rules, remembers: bool, time: Duration) -> Result<f64, String> {
    let connections: Vec<_> = (0..USERS).map(|u| (principal(u), topic(u, u % 2), Memo::default())).collect();
    let (began, mut count) = (clock::now(), 0);
    while began.elapsed() < time {
        for (serial, (principal, topic, memo)) in (0..).zip(black_box(&connections)) {
            if remembers && memo.has(rules.epoch(), serial, Op::Write) {
                continue;
            }
            if !rules.allows(principal, Ipv4Addr::LOCALHOST.into(), Op::Write, Kind::Topic, topic) {
                return Err(format!("{principal} may not write to {topic}"));
            }
            memo.keep(rules.epoch(), serial, Op::Write);
        }
        count += USERS;
    }
    Ok(began.elapsed().as_secs_f64() / count as f64 * DECISIONS_A_SECOND * 100.0)
}

fn create_acls(conn: &mut Conn, acls: &[Acl]) -> Result<(), String> {
    let creations = acls.iter().map(|acl| AclCreation {
        resource_type: acl.kind.code(),
        resource_name: acl.name.as_str().into(),
        resource_pattern_type: pattern_code(acl),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.op.code(),
        permission_type: permission_code(acl),
    });
    let answer: CreateAclsResponse =
        conn.call(30, 3, &CreateAclsRequest { creations: creations.collect() })?;
    let failed = answer.results.iter().find(|r| r.error_code != 0);
    failed.map_or(Ok(()), |r| Err(format!("creating ACLs: error {}", r.error_code)))
}

/// A broker under load, and the microseconds that a request cost in each of its turns.
struct Side {
    broker: Broker,
    producer: Producer,
    costs: Vec<f64>,
}

impl Side {
    fn of(broker: Broker) -> Result<Side, String> {
        let load = Load { in_flight: 5, ..Load::singles(&topic(0, 0), 100) };
        admin::create_serving(&mut broker.connect()?, &load.topic, 1)?;
        Ok(Side { producer: Producer::open(&broker.address, &load, 0)?, broker, costs: Vec::new() })
    }

    fn turn(&mut self) -> Result<(), String> {
        let (done, cpu) =
            self.broker.cpu_of(|| self.producer.saturate(Until::time(Duration::from_secs(1))))?;
        self.costs.push(cpu * 1e6 / done.requests as f64);
        Ok(())
    }

    fn finish(self) -> Result<f64, String> {
        self.broker.stop()?;
        results::median(&self.costs).ok_or_else(|| "nothing was measured".into())
    }
}

pub fn row(c: &Context<'_>) -> Result<Vec<f64>, String> {
    let security =
        Security { is_on: true, acls: acls().map(|acl| (acl, ())).collect(), ..Security::default() };
    let rules = Rules::default().after(&Arc::new(security));
    let time = Duration::from_millis(300);
    let (remembered, anew) = (deciding(&rules, true, time)?, deciding(&rules, false, time)?);
    // No ACL names the cluster, so the load generator may make topics and ACLs without being a super user.
    let recipe = c
        .recipe("acls")?
        .with("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("allow.everyone.if.no.acl.found=true");
    let (mut without, mut with) = (Side::of(c.recipe("no-acls")?.start()?)?, Side::of(recipe.start()?)?);
    let mut conn = with.broker.connect()?;
    acls().collect::<Vec<_>>().chunks(250).try_for_each(|some| create_acls(&mut conn, some))?;
    for _ in 0..c.pick(3, 1) {
        without.turn()?;
        with.turn()?;
    }
    Ok(vec![remembered, anew, without.finish()?, with.finish()?])
}
