//! Checks certificate policies (RFC 5280, 6.1) for a broker that accepts any policy.
//!
//! A chain is refused only if one of its authorities requires a policy common to all certificates, and there is none.
//!
//! Invariant: of the RFC's policy tree, only the policies that its lowest level expects are kept, so the work is linear in the
//! chain's size.
//!
//! Pure; called by `chain`.

use super::der::{Der, INTEGER, OID, PLAIN_FIELD, SEQUENCE};
use super::x509::Certificate;
use std::collections::BTreeSet;

/// Identifiers of extensions.
pub const POLICIES: &[u8] = &[0x55, 0x1d, 32];
pub const MAPPINGS: &[u8] = &[0x55, 0x1d, 33];
pub const CONSTRAINTS: &[u8] = &[0x55, 0x1d, 36];
pub const INHIBIT_ANY: &[u8] = &[0x55, 0x1d, 54];
const ANY: &[u8] = &[0x55, 0x1d, 32, 0];

/// What the certificates above say about the next one. Each number counts the certificates until its rule begins.
struct State<'a> {
    expected: BTreeSet<&'a [u8]>,
    until_required: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

/// `shown` begins with the other end's own certificate, and lacks the authority in the trust store.
pub fn check(shown: &[Certificate<'_>]) -> Result<(), String> {
    let never = u32::MAX;
    let mut state =
        State { expected: [ANY].into(), until_required: never, until_no_mapping: never, until_no_any: never };
    for (at, certificate) in shown.iter().enumerate().rev() {
        state.follow(certificate, at == 0).ok_or_else(|| {
            let subject = certificate.shown();
            format!(
                "the policies of {subject} are damaged, map anyPolicy, or are critical and have qualifiers"
            )
        })?;
    }
    match state.until_required == 0 && state.expected.is_empty() {
        true => Err("its chain requires an explicit policy, and its certificates have none in common".into()),
        false => Ok(()),
    }
}

impl<'a> State<'a> {
    fn follow(&mut self, certificate: &Certificate<'a>, is_own: bool) -> Option<()> {
        // An authority's certificate for its own next key does not count.
        let counts = is_own || !certificate.is_self_issued();
        let named = policies(certificate)?;
        let is_expected = |policy: &&[u8]| self.expected.contains(policy) || self.expected.contains(ANY);
        let mut valid: BTreeSet<_> =
            named.iter().copied().filter(|p| *p != ANY).filter(is_expected).collect();
        if named.contains(&ANY) && (self.until_no_any > 0 || !counts) {
            valid.extend(&self.expected);
        }
        self.expected = valid.clone();
        if !is_own {
            let mappings = certificate.items(MAPPINGS)?.all(|list| {
                let mut pair = list.enter(SEQUENCE)?;
                pair.take(OID).zip(pair.take(OID)).filter(|(from, to)| *from != ANY && *to != ANY)
            })?;
            mappings.iter().for_each(|(from, _)| _ = self.expected.remove(from));
            let used = mappings.iter().filter(|(from, _)| valid.contains(from) || valid.contains(ANY));
            self.expected.extend(used.filter(|_| self.until_no_mapping > 0).map(|(_, to)| *to));
        }
        let mut constraints = certificate.items(CONSTRAINTS)?;
        let mut inhibit = certificate.extension(INHIBIT_ANY).map(|e| e.value).unwrap_or_default();
        let lower = |until: &mut u32, from: &mut Der<'_>, tag: u8| {
            let said = if from.0.first() == Some(&tag) { from.number(tag)? } else { u32::MAX };
            *until = until.saturating_sub(counts.into()).min(said);
            Some(())
        };
        lower(&mut self.until_required, &mut constraints, PLAIN_FIELD)?;
        lower(&mut self.until_no_mapping, &mut constraints, PLAIN_FIELD + 1)?;
        lower(&mut self.until_no_any, &mut inhibit, INTEGER)?;
        (constraints.0.is_empty() && inhibit.0.is_empty()).then_some(())
    }
}

/// As in Java, a critical list must be whole and without qualifiers, such as notices to read; another one is empty if it is damaged.
fn policies<'a>(certificate: &Certificate<'a>) -> Option<Vec<&'a [u8]>> {
    let is_critical = certificate.extension(POLICIES).is_some_and(|extension| extension.is_critical);
    let all = certificate.items(POLICIES).and_then(|list| {
        list.all(|list| {
            let mut policy = list.enter(SEQUENCE)?;
            policy.take(OID).filter(|_| policy.0.is_empty() || !is_critical)
        })
    });
    if is_critical { all } else { Some(all.unwrap_or_default()) }
}
