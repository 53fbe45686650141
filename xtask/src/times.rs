//! Reports how long the parts of `check` took, and the ten slowest of them. A step that reports the times of its own parts (the
//! cases of the client suite) is listed as these parts.

use std::path::Path;

const SHOWN: usize = 10;

#[derive(Debug, Default)]
pub struct Times {
    parts: Vec<(f64, String)>,
}

impl Times {
    pub fn add(&mut self, name: &str, seconds: f64) {
        self.parts.push((seconds, name.to_string()));
    }

    /// The slowest parts as lines, the slowest first.
    pub fn slowest(&self) -> String {
        let mut parts: Vec<&(f64, String)> = self.parts.iter().collect();
        parts.sort_by(|a, b| b.0.total_cmp(&a.0));
        parts.iter().take(SHOWN).map(|(seconds, name)| format!("{seconds:7.0} s  {name}\n")).collect()
    }
}

/// How long the machine's processors worked and how long they waited, in ticks since it started. A step that leaves them
/// idle could run beside another one.
#[derive(Debug, Default, PartialEq)]
pub struct Processors {
    busy: u64,
    idle: u64,
}

impl Processors {
    /// Of Linux; nothing elsewhere.
    pub fn read() -> Processors {
        Processors::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    /// The first line: "cpu", then ticks of user, nice, system, idle, iowait and others.
    fn parse(text: &str) -> Processors {
        let line = text.lines().next().unwrap_or_default();
        let ticks = line.split_whitespace().skip(1).take(8).map(|n| n.parse::<u64>().unwrap_or(0));
        ticks.enumerate().fold(Processors::default(), |p, (at, n)| match at {
            3 | 4 => Processors { idle: p.idle + n, ..p },
            _ => Processors { busy: p.busy + n, ..p },
        })
    }

    /// Percent of the time since then.
    pub fn busy_since(&self, then: &Processors) -> u64 {
        let (busy, idle) = (self.busy.saturating_sub(then.busy), self.idle.saturating_sub(then.idle));
        (100 * busy).checked_div(busy + idle).unwrap_or(0)
    }
}

/// The times that the suite of real clients left: a line for each case, seconds, a tab, its name.
pub fn read(file: &Path) -> Vec<(String, f64)> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = |line: &str| {
        let (seconds, name) = line.split_once('\t')?;
        Some((name.to_string(), seconds.parse().ok()?))
    };
    text.lines().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_come_first_and_are_ten() {
        let mut times = Times::default();
        (0..12).for_each(|n| times.add(&format!("part {n}"), f64::from(n) * 10.0));
        let lines: Vec<String> = times.slowest().lines().map(str::to_string).collect();
        assert_eq!(lines.len(), SHOWN);
        assert_eq!(lines[0], "    110 s  part 11");
        assert_eq!(lines[9], "     20 s  part 2");
    }

    #[test]
    fn processors_wait_for_disks_too() {
        let then = Processors::parse("cpu  100 0 50 800 50 0 0 0 0 0\ncpu0 1 2 3 4");
        assert_eq!(then, Processors { busy: 150, idle: 850 });
        let later = Processors::parse("cpu  160 0 80 890 70 0 0 0 0 0");
        assert_eq!(later.busy_since(&then), 45);
        assert_eq!(then.busy_since(&then), 0);
    }
}
