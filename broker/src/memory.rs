//! How much memory the process may use: the machine's, or less in a container, a systemd service or under `ulimit -v`.
//!
//! Invariant: each control group above the process can have a limit, and the smallest applies. Read by `config::net` and the
//! coordinators for their bounds.

use rustix::process::{Resource, getrlimit};
use std::path::Path;

/// Assumed if the machine's memory size cannot be read.
const UNKNOWN: usize = 1 << 30;

/// The memory that the process may use, in bytes.
pub fn memory_bytes() -> usize {
    let memory = memory_of(|path| std::fs::read_to_string(path).unwrap_or_default());
    address_space().map_or(memory, |bytes| bytes.min(memory))
}

/// Whether a cgroup lets the process use fewer CPUs than it may run on. `cores` is its `available_parallelism`.
pub fn has_cpu_quota(cores: usize) -> bool {
    #[cfg(target_os = "linux")]
    return rustix::thread::sched_getaffinity(None).is_ok_and(|allowed| allowed.count() as usize > cores);
    #[cfg(not(target_os = "linux"))]
    return cores == 0;
}

fn address_space() -> Option<usize> {
    getrlimit(Resource::As).current.and_then(|bytes| usize::try_from(bytes).ok())
}

/// `read` gives a file's text, empty if there is none.
fn memory_of(read: impl Fn(&Path) -> String) -> usize {
    let info = read(Path::new("/proc/meminfo"));
    let kib = info.lines().find_map(|l| l.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let machine =
        kib.and_then(|n| n.trim().parse::<usize>().ok()).map_or(UNKNOWN, |n| n.saturating_mul(1024));
    let groups = read(Path::new("/proc/self/cgroup"));
    groups.lines().filter_map(|line| limit_of(line, &read)).fold(machine, usize::min)
}

/// The smallest limit of a control group and those above it. `line` is one of /proc/self/cgroup: `0::/path` in version 2,
/// `4:memory:/path` in version 1. Inside a container the path may be the host's: then only the root is there, which is the
/// container's own.
fn limit_of(line: &str, read: &impl Fn(&Path) -> String) -> Option<usize> {
    let (_, rest) = line.split_once(':')?;
    let (controllers, path) = rest.split_once(':')?;
    let (root, file) = match controllers {
        "" => ("/sys/fs/cgroup", "memory.max"),
        c if c.split(',').any(|c| c == "memory") => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    // "max" is no limit.
    let limit = |group: &Path| {
        let inner = group.strip_prefix("/").unwrap_or(group);
        read(&Path::new(root).join(inner).join(file)).trim().parse::<usize>().ok()
    };
    Path::new(path).ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With these files and a machine of 1,024,000 bytes.
    fn with(files: &[(&str, &str)]) -> usize {
        memory_of(|path| match path.to_str().unwrap() {
            "/proc/meminfo" => "MemTotal:       1000 kB\nMemFree: 5 kB".into(),
            path => {
                files.iter().find(|(p, _)| *p == path).map(|(_, text)| text.to_string()).unwrap_or_default()
            }
        })
    }

    #[test]
    fn the_smallest_limit_counts() {
        assert_eq!(memory_of(|_| String::new()), UNKNOWN);
        assert_eq!(with(&[]), 1_024_000);
        let container = ("/proc/self/cgroup", "0::/\n");
        assert_eq!(with(&[container, ("/sys/fs/cgroup/memory.max", "max\n")]), 1_024_000);
        assert_eq!(with(&[container, ("/sys/fs/cgroup/memory.max", "4096\n")]), 4096);
        let service = [
            ("/proc/self/cgroup", "0::/system.slice/lipno.service\n"),
            ("/sys/fs/cgroup/system.slice/lipno.service/memory.max", "9000\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "8000\n"),
        ];
        assert_eq!(with(&service), 8000);
    }

    #[test]
    fn version_1_has_a_hierarchy_for_memory() {
        let groups = "5:cpu,cpuacct:/a\n4:memory:/docker/1f\n0::/\n";
        let root = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n");
        assert_eq!(with(&[("/proc/self/cgroup", groups), root]), 7000);
        let own = ("/sys/fs/cgroup/memory/docker/1f/memory.limit_in_bytes", "6000\n");
        let unlimited = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(with(&[("/proc/self/cgroup", groups), own, unlimited]), 6000);
    }
}
