//! The options of a scheduled table: `every`, `mode`, `keep` and `wait`.

use super::definition::Schedule;
use crate::error::{Error, Result, code, fail};
use crate::syntax::change::Options;
use crate::values::interval::Interval;

const KNOWN: [&str; 4] = ["every", "mode", "keep", "wait"];
const EVERY_MS_MIN: i64 = 1_000;
/// How long the runs of a table stay, unless its period is longer.
const KEEP_MS: i64 = 7 * 86_400_000;

/// A number without a unit is in seconds.
fn milliseconds(given: &Options, name: &str, before: Option<i64>) -> Result<Option<i64>> {
    match given.get(name) {
        Some(Some(text)) => Ok(Some((Interval::parse(text, "second")?.length() / 1_000) as i64)),
        Some(None) => Ok(None),
        None => Ok(before),
    }
}

impl Schedule {
    /// Changes the options that are given. Unless `keep` is among them, runs stay at least as long as before.
    pub fn set_options(&mut self, given: &Options) -> Result<()> {
        if let Some(other) = given.keys().find(|name| !KNOWN.contains(&name.as_str())) {
            let message = format!("unrecognized parameter \"{other}\": there are every, mode, keep and wait");
            return Err(Error::new(code::BAD_ARGUMENT, message).suggest(other, KNOWN));
        }

        let is_new = self.id.is_empty();
        let is_append = match given
            .get("mode")
            .map(|mode| mode.as_deref().unwrap_or("replace").to_lowercase())
            .as_deref()
        {
            None => self.is_append,
            Some("replace") => false,
            Some("append") => true,
            Some(mode) => fail!(BAD_ARGUMENT, "mode is replace or append, and not \"{mode}\""),
        };
        if !is_new && is_append != self.is_append {
            fail!(UNSUPPORTED, "the mode cannot change, because earlier runs would mean something else");
        }
        self.is_append = is_append;

        self.every_ms = milliseconds(given, "every", self.every_ms)?;
        self.wait_ms = milliseconds(given, "wait", self.wait_ms)?;
        if self.every_ms.is_some_and(|ms| ms < EVERY_MS_MIN) {
            fail!(BAD_ARGUMENT, "every must be a second or more");
        }
        if self.wait_ms.is_some_and(|ms| ms < 0 || !is_append) {
            fail!(BAD_ARGUMENT, "wait needs the mode append, and cannot be negative");
        }

        // Only runs that later ones are sure to replace expire by default.
        let least_ms = self.every_ms.map(|ms| ms.saturating_mul(3));
        let before_ms = if is_new { (!is_append).then_some(KEEP_MS) } else { self.keep_ms };
        let default_ms = if is_new || given.contains_key("every") {
            before_ms.zip(least_ms).map(|(before, least)| before.max(least))
        } else {
            before_ms
        };
        self.keep_ms = milliseconds(given, "keep", default_ms)?;
        if self.keep_ms.is_some_and(|ms| ms < least_ms.unwrap_or(EVERY_MS_MIN)) {
            fail!(BAD_ARGUMENT, "keep must be three times as long as every, so that the newest run stays");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_period_never_shortens_the_history() {
        let keep_after = |keep_ms, every: Option<&str>| {
            let mut schedule =
                Schedule { id: "1".into(), every_ms: Some(1_000), keep_ms, ..Schedule::default() };
            schedule.set_options(&[("every".into(), every.map(String::from))].into()).unwrap();
            schedule.keep_ms
        };

        assert_eq!(keep_after(None, Some("5")), None);
        assert_eq!(keep_after(Some(60_000), Some("5")), Some(60_000));
        assert_eq!(keep_after(Some(60_000), Some("1 minute")), Some(180_000));
        assert_eq!(keep_after(Some(60_000), None), None);
    }
}
