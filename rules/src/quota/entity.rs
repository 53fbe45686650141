//! Reads what AlterClientQuotas and DescribeClientQuotas ask for, with Kafka's refusals.
//!
//! Invariant: an address is stored in one form, however it was written.

use core::net::IpAddr;
use metadata::quota::{QuotaChange, QuotaEntity, QuotaKey, QuotaName};
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// A type of entity, and its name; `None` is the default.
pub type Part<'a> = (&'a str, Option<&'a str>);

const TYPES: [&str; 3] = [QuotaEntity::USER, QuotaEntity::CLIENT_ID, QuotaEntity::IP];
const MIXED: &str = "a quota is for an ip, or for a user and a client-id, never for both";

fn unknown_type(kind: &str) -> String {
    format!("the type of an entity is user, client-id or ip, not '{kind:.100}'")
}

/// The form in which an address names its entity.
pub fn ip_name(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}

/// The entity that these parts name.
pub fn entity<'a>(parts: impl IntoIterator<Item = Part<'a>>) -> Result<QuotaEntity, String> {
    let mut entity = QuotaEntity::default();
    for (kind, name) in parts {
        let part = match kind {
            QuotaEntity::USER => &mut entity.user,
            QuotaEntity::CLIENT_ID => &mut entity.client_id,
            QuotaEntity::IP => &mut entity.ip,
            _ => return Err(unknown_type(kind)),
        };
        let name = match name {
            None => QuotaName::Default,
            Some("") => return Err(format!("the name of the {kind} is empty")),
            Some(text) if kind == QuotaEntity::IP => {
                let ip = text.parse().map_err(|_| format!("'{text:.100}' is not one IP address"))?;
                QuotaName::Named(ip_name(ip))
            }
            Some(text) => QuotaName::Named(text.into()),
        };
        if part.replace(name).is_some() {
            return Err(format!("an entity has one {kind}"));
        }
    }

    match entity.parts().count() {
        0 => Err("a quota needs a user, a client-id or an ip".into()),
        2.. if entity.ip.is_some() => Err(MIXED.into()),
        _ => Ok(entity),
    }
}

fn check_value(key: QuotaKey, value: f64) -> Result<(), String> {
    let name = key.name();
    let whole_max = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => Some(i64::MAX as f64),
        QuotaKey::ConnectionCreationRate => Some(f64::from(i32::MAX)),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => None,
    };

    if !(value > 0.0 && value.is_finite()) {
        return Err(format!("{name} must be a number above 0"));
    }
    match whole_max {
        Some(most) if value > most => Err(format!("{name} is at most {most}")),
        Some(_) if value.fract() != 0.0 => Err(format!("{name} must be a whole number")),
        _ => Ok(()),
    }
}

/// The change that sets (`Some`) and removes (`None`) these keys. As in Kafka, removing an unknown key is no error.
pub fn change<'a>(
    entity: QuotaEntity,
    asked: impl IntoIterator<Item = (&'a str, Option<f64>)>,
) -> Result<QuotaChange, String> {
    let fits = |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
    let mut seen = BTreeSet::new();
    let mut values = BTreeMap::new();

    for (name, value) in asked {
        if !seen.insert(name) {
            return Err(format!("{name:.100} stands twice"));
        }
        match (QuotaKey::named(name).filter(fits), value) {
            (Some(key), _) => {
                value.map_or(Ok(()), |value| check_value(key, value))?;
                values.insert(key, value);
            }
            (None, None) => {}
            (None, Some(_)) => {
                let known = Vec::from_iter(QuotaKey::ALL.into_iter().filter(fits).map(QuotaKey::name));
                return Err(format!("this entity has no quota '{name:.100}', only {}", known.join(", ")));
            }
        }
    }
    Ok(QuotaChange { entity, values })
}

/// One condition of DescribeClientQuotas.
pub struct Component<'a> {
    pub kind: &'a str,
    /// 0: this name, 1: the default, 2: any name or the default.
    pub match_type: i8,
    pub name: Option<&'a str>,
}

/// Which entities DescribeClientQuotas lists.
pub struct Filter {
    /// By type, the name that an entity must have; `None` for any.
    wanted: BTreeMap<&'static str, Option<QuotaName>>,
    /// Entities with further parts are left out.
    is_strict: bool,
}

impl Filter {
    pub fn new<'a>(
        components: impl IntoIterator<Item = Component<'a>>,
        is_strict: bool,
    ) -> Result<Filter, (ErrorCode, String)> {
        let invalid = |why: &str| (ErrorCode::INVALID_REQUEST, why.to_string());
        let mut wanted = BTreeMap::new();

        for component in components {
            let kind = match TYPES.into_iter().find(|kind| *kind == component.kind) {
                Some(kind) => kind,
                None if component.kind.is_empty() => return Err(invalid(&unknown_type(""))),
                None => return Err((ErrorCode::UNSUPPORTED_VERSION, unknown_type(component.kind))),
            };
            let name = match (component.match_type, component.name) {
                (0, Some(text)) => {
                    let ip = text.parse().ok().filter(|_| kind == QuotaEntity::IP);
                    Some(QuotaName::Named(ip.map_or_else(|| text.into(), ip_name)))
                }
                (1, None) => Some(QuotaName::Default),
                (2, None) => None,
                _ => return Err(invalid("a match is of type 0 with a name, or of type 1 or 2 without one")),
            };
            if wanted.insert(kind, name).is_some() {
                return Err(invalid("a type of entity stands twice"));
            }
        }

        if wanted.len() > 1 && wanted.contains_key(QuotaEntity::IP) {
            return Err(invalid(MIXED));
        }
        Ok(Filter { wanted, is_strict })
    }

    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let is_wanted = |(kind, name): &(&str, &QuotaName)| {
            self.wanted.get(kind).is_some_and(|wanted| wanted.as_ref().is_none_or(|wanted| wanted == *name))
        };
        let found = entity.parts().filter(is_wanted).count();
        found == self.wanted.len() && !(self.is_strict && entity.parts().count() > found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_one_form_and_no_host_name() {
        let of = |text| entity([("ip", Some(text))]);
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
        assert_eq!(of("2001:DB8:0:0:0:0:0:1"), of("2001:db8::1"));
        assert!(of("localhost").is_err() && of("10.0.0.0/8").is_err());
    }

    #[test]
    fn no_value_is_stored_that_json_or_a_meter_cannot_hold() {
        for value in [f64::NAN, f64::INFINITY, 0.0, -1.0] {
            let user = entity([("user", None)]).unwrap();
            assert!(change(user, [("request_percentage", Some(value))]).is_err(), "{value}");
        }
    }
}
