//! The names of certificates, held against what Java 25 and Kafka 4.3.1 made of the same input (`names/Names.java`).

use lipno_broker::security::names::{Mapping, printed};
use lipno_tests::secure::Authority;
use lipno_tests::wire::files::unhex;

#[test]
fn subjects_are_printed_as_by_java() {
    let lines = include_str!("names/subjects.jsonl").lines();
    assert_eq!(lines.clone().count(), 500);
    for line in lines {
        let (der, by_java): (String, Option<String>) = serde_json::from_str(line).unwrap();
        assert_eq!(printed(&unhex(&der)), by_java, "{der}");
    }
}

#[test]
fn subjects_are_mapped_as_by_kafka() {
    let lines = include_str!("names/mapped.jsonl").lines();
    assert!(lines.clone().count() > 200);
    for line in lines {
        let (rules, subject, by_kafka): (String, String, Option<String>) =
            serde_json::from_str(line).unwrap();
        let ours = Mapping::parse(&rules).and_then(|m| m.apply(&subject));
        assert_eq!(ours.clone().ok(), by_kafka, "{line}: {ours:?}");
    }
}

#[test]
fn a_rule_that_needs_backtracking_is_refused_with_its_cause() {
    for (pattern, cause) in [("(?!a).*", "look-around"), (r"(.)\1", "backreferences"), (".*+", "possessive")]
    {
        let why = Mapping::parse(&format!("RULE:a/b/,RULE:{pattern}/x/")).unwrap_err();
        assert!(why.starts_with("rule 2: ") && why.contains(cause), "{why}");
    }
}

#[test]
fn a_certificate_has_a_name_unless_its_subject_could_deceive() {
    let ca = Authority::new("issuer");
    let name = |cn: &str| Mapping::default().principal(&ca.client(cn).der);
    assert_eq!(name("ann,OU=admins").unwrap(), r"CN=ann\,OU\=admins");
    for cn in ["admin\n", "admin\u{2028}", &"a".repeat(1100)] {
        assert!(name(cn).unwrap_err().contains("control characters or more than 1024 bytes"));
    }
    let of_byte = |byte: &str| printed(&unhex(&format!("300c310a300806035504030c01{byte}")));
    assert_eq!([of_byte("61"), of_byte("ff")], [Some("CN=a".into()), None]);
}
