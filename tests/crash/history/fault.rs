//! The faults of a cluster by name, and which of them one history has.
//!
//! Invariant: every history has each fault that can be made here at least once. `trio` carries them out.

use lipno_sim::rng::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Of a partition that is written to.
    KillLeader,
    KillFollower,
    KillRaftLeader,
    /// Of the clients' group.
    KillCoordinator,
    /// Of a leader, and of another broker as soon as the first is fenced.
    KillTwice,
    /// Of so many at once.
    Kill(usize),
    PowerCut(usize),
    /// SIGTERM.
    Stop,
    /// SIGSTOP.
    Freeze,
    /// One broker hears no other, or none hears it, or both.
    Isolate,
    /// One direction between two brokers.
    CutOneWay,
    Delay,
    Reset,
    FullDisk,
    FailedSync,
    SlowSync,
    WipedDisk,
}

/// The names are those of `--only` and of the counts.
pub const ALL: &[(Fault, &str)] = &[
    (Fault::KillLeader, "kill-leader"),
    (Fault::KillFollower, "kill-follower"),
    (Fault::KillRaftLeader, "kill-raft-leader"),
    (Fault::KillCoordinator, "kill-coordinator"),
    (Fault::KillTwice, "kill-in-a-row"),
    (Fault::Kill(2), "kill-two"),
    (Fault::Kill(3), "kill-all"),
    (Fault::PowerCut(1), "power-one"),
    (Fault::PowerCut(2), "power-two"),
    (Fault::PowerCut(3), "power-all"),
    (Fault::Stop, "stop"),
    (Fault::Freeze, "freeze"),
    (Fault::Isolate, "net-isolate"),
    (Fault::CutOneWay, "net-one-way"),
    (Fault::Delay, "net-delay"),
    (Fault::Reset, "net-reset"),
    (Fault::FullDisk, "disk-full"),
    (Fault::FailedSync, "disk-failed-sync"),
    (Fault::SlowSync, "disk-slow-sync"),
    (Fault::WipedDisk, "disk-wiped"),
];

impl Fault {
    pub fn name(self) -> &'static str {
        ALL.iter().find(|(f, _)| *f == self).map_or("?", |(_, name)| name)
    }

    /// Brokers that get kill -9 while they serve. Those that lose their power or their disk are not counted.
    pub fn kills(self) -> u64 {
        match self {
            Fault::KillLeader | Fault::KillFollower | Fault::KillRaftLeader | Fault::KillCoordinator => 1,
            Fault::KillTwice => 2,
            Fault::Kill(n) => n as u64,
            _ => 0,
        }
    }

    pub fn needs_own_disks(self) -> bool {
        matches!(self, Fault::PowerCut(_) | Fault::FullDisk)
    }

    pub fn needs_shim(self) -> bool {
        matches!(self, Fault::FailedSync | Fault::SlowSync)
    }
}

/// The faults whose names begin with one of the words between commas; all for an empty text.
pub fn named(words: &str) -> Result<Vec<Fault>, String> {
    chosen(ALL, words)
}

/// The same of any table of names.
pub fn chosen<T: Copy>(all: &[(T, &str)], words: &str) -> Result<Vec<T>, String> {
    let mut out = Vec::new();
    for word in words.split(',') {
        let before = out.len();
        out.extend(all.iter().filter(|(_, name)| name.starts_with(word)).map(|(f, _)| *f));
        if out.len() == before {
            let names: Vec<&str> = all.iter().map(|(_, name)| *name).collect();
            return Err(format!("no name begins with {word}; there are {}", names.join(", ")));
        }
    }
    Ok(out)
}

/// Each of `faults`, and more of the kills among them until there are `kills`, in any order. Without a kill among them,
/// each fault stands for one.
pub fn deal(faults: &[Fault], kills: u64, rng: &mut Rng) -> Vec<Fault> {
    let has_kills = faults.iter().any(|f| f.kills() > 0);
    let weight = |f: &Fault| if has_kills { f.kills() } else { 1 };
    let mut out = faults.to_vec();
    for fault in faults.iter().filter(|f| weight(f) > 0).cycle() {
        if out.iter().map(weight).sum::<u64>() >= kills {
            break;
        }
        out.push(*fault);
    }
    rng.shuffle(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_has_every_fault_and_its_kills() {
        let dealt = deal(&named("").unwrap(), 22, &mut Rng::new(1));
        assert!(ALL.iter().all(|(f, _)| dealt.contains(f)));
        assert_eq!(dealt.iter().map(|f| f.kills()).sum::<u64>(), 22);
        assert_eq!(deal(&named("power,freeze").unwrap(), 6, &mut Rng::new(1)).len(), 6);
        assert!(named("power,flood").is_err());
    }
}
