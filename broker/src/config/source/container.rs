//! The default configs of a container image, from the file that `LIPNO_DEFAULTS` names.
//!
//! Invariant: a broker that already has data in a folder keeps using that folder.
//!
//! Read by `server::cli`; `layers` gives them the lowest precedence.

use super::Values;
use crate::config::broker::text_of;
use std::path::Path;

/// Names a folder that replaces `log.dirs` if a volume is mounted there. Users of Apache Kafka's images have such volumes,
/// because those images keep everything in them.
const IF_MOUNTED: &str = "log.dirs.if.mounted";

/// The defaults in the container that `mounts` describes, as /proc/self/mountinfo does.
pub fn defaults(mut values: Values, mounts: &str, has_data: impl Fn(&Path) -> bool) -> Values {
    let mounted = values.remove(IF_MOUNTED).filter(|dir| is_mounted(mounts, Path::new(dir)));
    if has_data(Path::new(text_of(&values, "log.dirs"))) {
        return values;
    }
    // A config file that names no folder used to mean this one.
    if has_data(&Path::new(text_of(&Values::new(), "data.dir")).join("logs")) {
        values.remove("log.dirs");
    } else if let Some(dir) = mounted {
        values.insert("log.dirs".into(), dir);
    }
    values
}

/// Whether a volume is at the folder or at the one around it.
fn is_mounted(mounts: &str, dir: &Path) -> bool {
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(Path::new);
    points.any(|point| dir.ancestors().take(2).any(|d| d == point))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_for_kafka_is_used() {
        let all = [("log.dirs", "/var/lib/lipno"), (IF_MOUNTED, "/var/lib/kafka/data")];
        let all = || Values::from(all.map(|(k, v)| (k.to_string(), v.to_string())));
        let mount =
            |at: &str| format!("21 1 0:20 / / rw - overlay x rw\n22 21 8:1 /v {at} rw - ext4 /dev/sda1 rw\n");
        let dir = |at: &str, used: &str| {
            let mut values = defaults(all(), &mount(at), |dir| dir == Path::new(used));
            let dir = values.remove("log.dirs").unwrap_or_default();
            assert!(values.is_empty(), "{values:?}");
            dir
        };
        assert_eq!(dir("/var/lib/lipno", ""), "/var/lib/lipno");
        assert_eq!(dir("/var/lib/kafka/data", ""), "/var/lib/kafka/data");
        assert_eq!(dir("/var/lib/kafka", ""), "/var/lib/kafka/data");
        assert_eq!(dir("/var/lib/kafka/data", "/var/lib/kafka/data"), "/var/lib/kafka/data");
        assert_eq!(dir("/var/lib/kafka/data", "/var/lib/lipno"), "/var/lib/lipno", "its data is there");
        assert_eq!(dir("/var/lib/kafka/data", "./lipno-data/logs"), "");
    }
}
