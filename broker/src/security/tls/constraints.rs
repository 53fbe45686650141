//! Name constraints (RFC 5280, 4.2.1.10): the subjects, hosts, addresses, e-mail addresses and URIs that an authority may vouch for.
//!
//! Invariant: in doubt, a name is outside what is permitted and inside what is excluded. Pure; called by `chain`.

use super::chain::Role;
use super::der::{self, Der, FIELD, PLAIN_FIELD, SEQUENCE, SET};
use super::x509::{ADDRESS, ALTERNATIVE_NAMES, COMMON_NAME, Certificate, DNS_NAME};
use crate::security::names::printed;
use std::net::IpAddr;

pub const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
/// The attribute of a subject.
const EMAIL_ATTRIBUTE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];
/// Tags of names, and the bits of a tag that tell the kind.
const EMAIL: u8 = 0x81;
const DIRECTORY: u8 = 0xa4;
const URI: u8 = 0x86;
const KIND: u8 = 0x1f;
/// Bounds one certificate's names times one authority's constraints, because an intermediate authority chooses both numbers.
const COMPARISONS_MAX: usize = 50_000;

/// A tag, and the name's bytes.
type Name = (u8, Vec<u8>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Permitted,
    Excluded,
}

/// `chain` begins with the other end's own certificate and ends with the authority in the trust store.
pub fn check(chain: &[Certificate<'_>], role: Role) -> Result<(), String> {
    for (at, authority) in chain.iter().enumerate().skip(1) {
        if authority.extension(NAME_CONSTRAINTS).is_none() {
            continue;
        }
        let [permitted, excluded] = subtrees(authority).ok_or_else(|| {
            format!("the name constraints of {} are damaged, or have a minimum or maximum", authority.shown())
        })?;
        // An authority's certificate for its own next key is exempt.
        for (place, below) in
            chain.iter().enumerate().take(at).filter(|(at, c)| *at == 0 || !c.is_self_issued())
        {
            // Java ignores the constraints of the trust store's own authority, so they apply only to what is surely meant as a
            // name. That includes a server's common name, because it stands for the host.
            let names = names(below, at + 1 < chain.len() || (place == 0 && role == Role::Server));
            let fits = names.is_some_and(|names| {
                names.len() * (permitted.len() + excluded.len()) <= COMPARISONS_MAX
                    && names.iter().all(|name| is_allowed(name, &permitted, &excluded))
            });
            if !fits {
                return Err(format!(
                    "the name constraints of {} do not allow the subject, the common name or an alternative name of {}",
                    authority.shown(),
                    below.shown()
                ));
            }
        }
    }
    Ok(())
}

/// The permitted and the excluded names.
fn subtrees(authority: &Certificate<'_>) -> Option<[Vec<Name>; 2]> {
    let mut both = authority.items(NAME_CONSTRAINTS)?;
    let mut side = |tag| {
        both.enter(tag).unwrap_or_default().all(|list| {
            let mut subtree = list.enter(SEQUENCE)?;
            let (tag, base) = subtree.any()?;
            matches!(subtree.0, [] | [PLAIN_FIELD, 1, 0]).then(|| (tag, base.to_vec()))
        })
    };
    let sides = [side(FIELD)?, side(FIELD + 1)?];
    both.0.is_empty().then_some(sides)
}

/// The subject and the alternative names. With `guesses`, as in Java, also the subject's e-mail addresses and a common name that
/// looks like a host, unless there are alternative names in their place.
fn names(certificate: &Certificate<'_>, guesses: bool) -> Option<Vec<Name>> {
    let mut names = certificate
        .items(ALTERNATIVE_NAMES)?
        .all(|list| list.any().map(|(tag, name)| (tag, name.to_vec())))?;
    // Dropping the zero bytes turns a host name in UTF-16 into ASCII.
    let narrow = |bytes: &[u8]| Vec::from_iter(bytes.iter().copied().filter(|byte| *byte != 0));
    if guesses && names.is_empty() {
        names.extend(certificate.attributes(EMAIL_ATTRIBUTE).map(|address| (EMAIL, narrow(address))));
    }
    let host = certificate
        .attributes(COMMON_NAME)
        .last()
        .filter(|_| guesses)
        .and_then(|name| as_host(&narrow(name)));
    let host = host.filter(|(kind, _)| names.iter().all(|(tag, _)| tag != kind));
    names.extend(host);
    if certificate.subject != [SEQUENCE, 0] {
        names.push((DIRECTORY, certificate.subject.to_vec()));
    }
    Some(names)
}

fn as_host(name: &[u8]) -> Option<Name> {
    let text = str::from_utf8(name).ok()?;
    let is_label = |label: &str| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    match text.parse() {
        Ok(IpAddr::V4(address)) => Some((ADDRESS, address.octets().to_vec())),
        Ok(IpAddr::V6(address)) => Some((ADDRESS, address.octets().to_vec())),
        Err(_) => text.trim_start_matches("*.").split('.').all(is_label).then(|| (DNS_NAME, name.to_vec())),
    }
}

/// Constraints say nothing about names of another kind.
fn is_allowed(name: &Name, permitted: &[Name], excluded: &[Name]) -> bool {
    let is_alike = |base: &&Name| base.0 & KIND == name.0 & KIND;
    let mut permitted = permitted.iter().filter(is_alike).peekable();
    (permitted.peek().is_none() || permitted.any(|base| is_within(name, base, Side::Permitted) == Some(true)))
        && excluded.iter().filter(is_alike).all(|base| is_within(name, base, Side::Excluded) == Some(false))
}

/// `None` if one of them is malformed, or their kind is not supported.
fn is_within((tag, name): &Name, (base_tag, base): &Name, side: Side) -> Option<bool> {
    let text = |bytes: &[u8]| {
        let text = str::from_utf8(bytes).ok().filter(|text| text.bytes().all(|b| b.is_ascii_graphic()))?;
        Some(text.trim_end_matches('.').to_ascii_lowercase())
    };
    // For e-mail and URIs, a base with a dot in front stands for the hosts below it, and any other for one host.
    let has_host =
        |host: &str, base: &str| if base.starts_with('.') { host.ends_with(base) } else { host == base };
    Some(match (*tag, *base_tag) {
        (DNS_NAME, DNS_NAME) => {
            let (name, base) = (text(name)?, text(base)?);
            let star_can_be_base = name.strip_prefix('*').is_some_and(|domain| base.ends_with(domain));
            base.is_empty()
                || has_host(&name, &base)
                || name.ends_with(&format!(".{base}"))
                || (side == Side::Excluded && star_can_be_base)
        }
        (EMAIL, EMAIL) => {
            let (name, base) = (text(name)?, text(base)?);
            let (_, host) = name.split_once('@').filter(|(_, host)| !host.contains('@'))?;
            name == base || has_host(host, &base)
        }
        (URI, URI) => has_host(host_of(&text(name)?)?, &text(base)?),
        (ADDRESS, ADDRESS) if matches!(base.len(), 8 | 32) && matches!(name.len(), 4 | 16) => {
            let (network, mask) = base.split_at(base.len() / 2);
            name.len() == network.len()
                && name.iter().zip(network).zip(mask).all(|((a, b), m)| a & m == b & m)
        }
        (DIRECTORY, DIRECTORY) => {
            let (name, base) = (parts(name)?, parts(base)?);
            match side {
                Side::Permitted => name.starts_with(&base),
                Side::Excluded => {
                    name.len() >= base.len() && name.iter().zip(&base).all(|(a, b)| may_be_equal(a, b))
                }
            }
        }
        _ => return None,
    })
}

/// `None` unless the URI has a host name.
fn host_of(uri: &str) -> Option<&str> {
    let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?.trim_end_matches('.');
    as_host(host.as_bytes()).is_some_and(|(kind, _)| kind == DNS_NAME).then_some(host)
}

/// The parts of a distinguished name, the widest first, each as it stands in a principal's name.
fn parts(name: &[u8]) -> Option<Vec<String>> {
    Der(name).enter(SEQUENCE)?.all(|name| printed(&der::wrap(SEQUENCE, &[name.whole(SET)?])))
}

/// Java compares parts without regard to case, blanks and the form of Unicode. Where that cannot be told here, they count as equal.
fn may_be_equal(a: &str, b: &str) -> bool {
    let kept = |text: &str| text.replace([' ', '\\'], "").to_ascii_lowercase();
    let is_plain = |text: &str| text.bytes().all(|b| matches!(b, b' '..=b'~')) && !text.contains('+');
    let attribute = |text: &str| text.split('=').next().map(kept);
    match is_plain(a) && is_plain(b) {
        true => kept(a) == kept(b),
        false => attribute(a) == attribute(b) || (a.contains('+') && b.contains('+')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_within_a_base_only_at_the_border_of_a_label() {
        // Whether the name is within the base where that is permitted, and where it is excluded.
        let cases = [
            (DNS_NAME, "A.shop.test", "shop.test", [Some(true); 2]),
            (DNS_NAME, "shop.test.", "shop.test", [Some(true); 2]),
            (DNS_NAME, "myshop.test", "shop.test", [Some(false); 2]),
            (DNS_NAME, "shop.test", ".shop.test", [Some(false); 2]),
            (DNS_NAME, "*.shop.test", "pay.shop.test", [Some(false), Some(true)]),
            (DNS_NAME, "a\0.shop.test", "shop.test", [None; 2]),
            (DNS_NAME, "a", "", [Some(true); 2]),
            (EMAIL, "a@shop.test", "shop.test", [Some(true); 2]),
            (EMAIL, "a@b.shop.test", "shop.test", [Some(false); 2]),
            (EMAIL, "a@shop.test", "b@shop.test", [Some(false); 2]),
            (EMAIL, "a@b@shop.test", "shop.test", [None; 2]),
            (URI, "spiffe://a.shop.test:1/b", ".shop.test", [Some(true); 2]),
            (URI, "spiffe://shop.test@other.test/shop.test", "shop.test", [Some(false); 2]),
            (URI, "urn:shop.test", "shop.test", [None; 2]),
            (ADDRESS, "abcd", "abzz\x7f\x7f\0\0", [Some(true); 2]),
            (ADDRESS, "accd", "abzz\x7f\x7f\0\0", [Some(false); 2]),
            (FIELD, "a", "a", [None; 2]),
        ];
        for (tag, name, base, expected) in cases {
            let got = [Side::Permitted, Side::Excluded]
                .map(|side| is_within(&(tag, name.into()), &(tag, base.into()), side));
            assert_eq!(got, expected, "{name} in {base}");
        }
    }
}
