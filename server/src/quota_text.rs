//! Quotas as people write them, for `lipno quota` and the console.

use metadata::quota::{QuotaEntity, QuotaKey};

const UNITS: [(&str, f64); 10] = [
    ("", 1.0),
    ("b", 1.0),
    ("kb", 1e3),
    ("mb", 1e6),
    ("gb", 1e9),
    ("tb", 1e12),
    ("kib", (1_u64 << 10) as f64),
    ("mib", (1_u64 << 20) as f64),
    ("gib", (1_u64 << 30) as f64),
    ("tib", (1_u64 << 40) as f64),
];

pub fn key(name: &str) -> Result<QuotaKey, String> {
    let known = || QuotaKey::ALL.map(QuotaKey::name).join(", ");
    QuotaKey::named(name.trim()).ok_or_else(|| format!("a quota is one of {}", known()))
}

/// A number. Bytes may have a unit, like `10MB` or `1.5 MiB/s`.
pub fn value(key: QuotaKey, text: &str) -> Result<f64, String> {
    let name = key.name();
    let text = text.trim().to_ascii_lowercase();
    if !matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate) {
        return text.parse().map_err(|_| format!("{name} must be a number"));
    }

    let text = text.strip_suffix("/s").unwrap_or(&text);
    let bytes = UNITS.into_iter().find_map(|(unit, bytes)| {
        let number: f64 = text.strip_suffix(unit)?.trim().parse().ok()?;
        Some(if bytes > 1.0 { (number * bytes).round() } else { number })
    });
    bytes.ok_or_else(|| format!("{name} must be bytes a second, like 500000, 10MB or 1.5MiB"))
}

/// Why a quota for this user may be for nobody.
pub fn warning_about(entity: &QuotaEntity) -> Option<&'static str> {
    let is_principal = entity.user.as_ref()?.text()?.starts_with("User:");
    is_principal.then_some("a quota names its user without User:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_have_units_and_nothing_else_has() {
        let bytes = |text| value(QuotaKey::ProducerByteRate, text).ok();
        assert_eq!(["500", "10MB", "1.5 MiB/s", "1e3"].map(bytes), [500.0, 1e7, 1_572_864.0, 1e3].map(Some));
        assert_eq!(["", "10M", "1,5MB", "10Mbit"].map(bytes), [None; 4]);
        assert!(value(QuotaKey::RequestPercentage, "5MB").is_err());
    }
}
