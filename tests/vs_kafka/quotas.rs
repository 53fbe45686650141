//! Quotas are set, refused, listed by filters and removed. None of them is for a client of the comparison.

use crate::both::{Both, rest};
use protocol::Str;
use protocol::message::k48_describe_client_quotas::request::ComponentData;
use protocol::message::k48_describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use protocol::message::k49_alter_client_quotas::request::{EntityData, EntryData, OpData};
use protocol::message::k49_alter_client_quotas::{AlterClientQuotasRequest, AlterClientQuotasResponse};

/// A type of entity and its name; `None` is the default.
type Part = (&'static str, Option<&'static str>);
/// A key and its value; `None` removes it.
type Change = (&'static str, Option<f64>);

const ANN: Part = ("user", Some("ann"));
const APP: Part = ("client-id", Some("app"));
const ADDRESS: Part = ("ip", Some("192.0.2.1"));
const BYTES: Change = ("producer_byte_rate", Some(1e6));
const CONNECTIONS: Change = ("connection_creation_rate", Some(5.0));

/// The types of a match.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

const VALID: [(&[Part], Change); 6] = [
    (&[ANN], BYTES),
    (&[ANN, APP], ("request_percentage", Some(12.5))),
    (&[ANN, ("client-id", None)], ("consumer_byte_rate", Some(2e6))),
    (&[("user", None), APP], ("controller_mutation_rate", Some(0.5))),
    (&[APP], BYTES),
    (&[ADDRESS], CONNECTIONS),
];

pub fn run(b: &mut Both) {
    describe(b, "none", &[], false);
    refusals(b);
    alter(b, "only validated", &[entry(&[("user", Some("bob"))], &[BYTES])], true);

    alter(b, "of each kind", &VALID.map(|(entity, change)| entry(entity, &[change])), false);
    wait_for_entities(b, VALID.len());
    filters(b);

    alter(b, "removed", &VALID.map(|(entity, (key, _))| entry(entity, &[(key, None)])), false);
    wait_for_entities(b, 0);
    describe(b, "after the removal", &[], false);
}

fn entry(entity: &[Part], changes: &[Change]) -> EntryData {
    let part =
        |&(kind, name): &Part| EntityData { entity_type: kind.into(), entity_name: name.map(Str::from) };
    let op = |&(key, value): &Change| OpData {
        key: key.into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    EntryData { entity: entity.iter().map(part).collect(), ops: changes.iter().map(op).collect() }
}

fn alter(b: &mut Both, label: &str, entries: &[EntryData], validate_only: bool) {
    b.ask::<_, AlterClientQuotasResponse>(49, &[0, 1], label, |_, _| AlterClientQuotasRequest {
        entries: entries.to_vec(),
        validate_only,
    });
}

fn describe(b: &mut Both, label: &str, filter: &[(Part, i8)], strict: bool) {
    let component = |&((kind, name), match_type): &(Part, i8)| ComponentData {
        entity_type: kind.into(),
        match_type,
        match_: name.map(Str::from),
    };
    b.ask::<_, DescribeClientQuotasResponse>(48, &[0, 1], label, |_, _| DescribeClientQuotasRequest {
        components: filter.iter().map(component).collect(),
        strict,
    });
}

/// Kafka's controller confirms a change before its broker knows of it.
fn wait_for_entities(b: &mut Both, count: usize) {
    for _ in 0..500 {
        let all: Option<DescribeClientQuotasResponse> =
            b.kafka.call(48, 1, &DescribeClientQuotasRequest::default());
        if all.and_then(|all| all.entries).is_some_and(|entries| entries.len() == count) {
            return;
        }
        rest(20);
    }
}

fn refusals(b: &mut Both) {
    let tried: [(&str, &[Part], &[Change]); 15] = [
        ("no entity", &[], &[BYTES]),
        ("an unknown type", &[("group", Some("g"))], &[BYTES]),
        ("an empty name", &[("user", Some(""))], &[BYTES]),
        ("an address with a user", &[ADDRESS, ANN], &[CONNECTIONS]),
        ("no address", &[("ip", Some("1:2:3"))], &[CONNECTIONS]),
        ("bytes for an address", &[ADDRESS], &[BYTES]),
        ("connections for a user", &[ANN], &[CONNECTIONS]),
        ("an unknown key", &[ANN], &[("no_such_rate", Some(1.0))]),
        ("an unknown key is removed", &[ANN], &[("no_such_rate", None)]),
        ("a key twice", &[ANN], &[BYTES, BYTES]),
        ("no key", &[ANN], &[]),
        ("zero", &[ANN], &[("producer_byte_rate", Some(0.0))]),
        ("below zero", &[ANN], &[("request_percentage", Some(-1.0))]),
        ("half a byte", &[ANN], &[("consumer_byte_rate", Some(1.5))]),
        ("too many connections", &[ADDRESS], &[("connection_creation_rate", Some(3e9))]),
    ];
    for (label, entity, changes) in tried {
        alter(b, label, &[entry(entity, changes)], true);
    }
    alter(b, "an entity twice", &[entry(&[ANN], &[BYTES]), entry(&[ANN], &[BYTES])], true);
    alter(b, "a good and a bad one", &[entry(&[ANN], &[BYTES]), entry(&[ADDRESS], &[BYTES])], true);
}

fn filters(b: &mut Both) {
    let user: Part = ("user", None);
    let client: Part = ("client-id", None);
    let tried: [(&str, &[(Part, i8)]); 14] = [
        ("all", &[]),
        ("a user", &[(ANN, EXACT)]),
        ("an unknown user", &[(("user", Some("bob")), EXACT)]),
        ("the default user", &[(user, DEFAULT)]),
        ("any user", &[(user, ANY)]),
        ("a user with any client", &[(ANN, EXACT), (client, ANY)]),
        ("any user with a client", &[(user, ANY), (APP, EXACT)]),
        ("an address", &[(ADDRESS, EXACT)]),
        ("an unknown type", &[(("group", None), ANY)]),
        ("a type twice", &[(ANN, EXACT), (user, ANY)]),
        ("an address with a user", &[(ADDRESS, EXACT), (user, ANY)]),
        ("an exact match without a name", &[(user, EXACT)]),
        ("the default with a name", &[(ANN, DEFAULT)]),
        ("an unknown match", &[(user, 9)]),
    ];
    for (label, filter) in tried {
        describe(b, label, filter, false);
        describe(b, &format!("{label}, strictly"), filter, true);
    }
}
