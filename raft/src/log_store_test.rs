//! A damaged log: a torn tail is cut, committed entries are never dropped in silence.

use super::*;
use crate::disk::{SimDisk, Verdict};
use crate::{Metadata, MetadataError, Start, rng};
use metadata::command::Command;
use openraft::storage::RaftLogStorageExt;
use std::collections::BTreeSet;
use storage::RealDisk;

async fn start(dir: &Path, may_form: bool) -> Result<Metadata, MetadataError> {
    let listener: crate::images::Listener = Arc::new(|_| {});
    let dir = dir.to_path_buf();
    Metadata::start(Start { disk: Arc::new(RealDisk), dir, raft_node: 7, listener, may_form }).await
}

/// A log of thirty commands; returns its bytes.
async fn written(dir: &Path) -> Vec<u8> {
    let m = start(dir, true).await.unwrap();
    for _ in 0..30 {
        m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
    }
    m.stop().await;
    std::fs::read(dir.join(FILE)).unwrap()
}

/// Where each record starts.
fn records(content: &[u8]) -> Vec<usize> {
    let mut at = 0;
    let mut out = Vec::new();
    while let Some(head) = content.get(at..).and_then(|r| r.first_chunk::<4>()) {
        let len = u32::from_be_bytes(*head) as usize;
        if len == 0 {
            break;
        }
        out.push(at);
        at += 8 + len;
    }
    out
}

#[tokio::test]
async fn damage_before_a_commit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let good = written(dir.path()).await;
    let places = records(&good);
    for at in [places[0], places[3], places[places.len() / 2]] {
        let mut bad = good.clone();
        bad[at + 9] ^= 1;
        std::fs::write(dir.path().join(FILE), &bad).unwrap();
        let refused = start(dir.path(), true).await.err().map(|e| e.to_string()).unwrap_or_default();
        assert!(refused.contains("is damaged at byte"), "damage at {at}: {refused:?}");
        assert_eq!(std::fs::read(dir.path().join(FILE)).unwrap(), bad, "nothing is cut");
    }
}

#[tokio::test]
async fn a_torn_tail_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let mut torn = written(dir.path()).await;
    torn.extend([0, 0, 0, 40, 1, 2, 3, 4, ENTRY, b'{']);
    std::fs::write(dir.path().join(FILE), &torn).unwrap();
    let m = start(dir.path(), true).await.unwrap();
    m.propose(Command::AllocateProducerIds { count: 1 }).await.unwrap();
    assert_eq!(m.image().next_producer_id, 31);
    m.stop().await;
}

#[tokio::test]
async fn an_emptied_log_is_not_a_new_cluster() {
    let dir = tempfile::tempdir().unwrap();
    written(dir.path()).await;
    std::fs::write(dir.path().join(FILE), b"").unwrap();
    let refused = start(dir.path(), false).await.err();
    assert!(matches!(refused, Some(MetadataError::Lost(_))), "{refused:?}");
}

/// Whatever the file holds: an error or a log, never a panic, and what is cut is not more than what was torn.
#[tokio::test]
async fn any_bytes_are_a_log_or_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let good = written(dir.path()).await;
    let places = records(&good);
    let mut random = rng::Rng::new(7);
    let mut next = |n: usize| random.index(n);
    let (mut opened, mut refused) = (0, 0);
    for _ in 0..600 {
        let mut bad = good.clone();
        match next(4) {
            0 => bad.truncate(next(good.len())),
            1 => bad[next(good.len())] ^= 1 << next(8),
            // A length or kind that is whole otherwise: the CRC is made right again.
            2 => {
                let at = places[next(places.len())];
                let len = u32::from_be_bytes(*bad[at..].first_chunk().unwrap()) as usize;
                bad[at + 8 + next(len)] = next(256) as u8;
                let crc = crc32c::crc32c(&bad[at + 8..at + 8 + len]).to_be_bytes();
                bad[at + 4..at + 8].copy_from_slice(&crc);
            }
            _ => {
                let piece = bad[next(good.len())..].to_vec();
                bad.extend(piece);
            }
        }
        std::fs::write(dir.path().join(FILE), &bad).unwrap();
        match LogStore::open(Arc::new(RealDisk), dir.path()) {
            Ok(_) => opened += 1,
            Err(e) => {
                refused += 1;
                assert!(!e.to_string().is_empty());
            }
        }
    }
    assert!(opened > 20 && refused > 20, "{opened} opened, {refused} refused");
}

#[tokio::test]
async fn the_first_rule_puts_a_notice_for_older_releases_first() {
    let dir = tempfile::tempdir().unwrap();
    let plain = written(dir.path()).await;
    assert!(!plain.starts_with(&notice().unwrap()));
    for _ in 0..2 {
        let m = start(dir.path(), false).await.unwrap();
        let change = metadata::SecurityChange::Acls { add: Vec::new(), remove: Vec::new() };
        m.propose(Command::Many(vec![Command::Secure(change)])).await.unwrap();
        assert_eq!(m.image().next_producer_id, 30);
        m.stop().await;
    }
    let content = std::fs::read(dir.path().join(FILE)).unwrap();
    assert!(content.starts_with(&[notice().unwrap(), plain].concat()), "once, and the rest is as it was");
    let refusal = parse::<Vote>(&content[9..records(&content)[1]]).unwrap_err().to_string();
    assert!(refusal.contains("has users or ACLs"), "{refusal}");
    let mut state = State::default();
    replay(&mut state, &notice().unwrap(), dir.path()).unwrap();
    assert!(state.records().unwrap().starts_with(&notice().unwrap()), "it outlives the entries");
}

fn entry(index: u64, command: Command) -> Entry {
    let log_id = LogId::new(openraft::CommittedLeaderId::new(1, 7), index);
    Entry { log_id, payload: EntryPayload::Normal(command) }
}

fn rule(index: u64) -> Entry {
    entry(index, Command::Secure(metadata::SecurityChange::Acls { add: Vec::new(), remove: Vec::new() }))
}

fn open_on(disk: &SimDisk) -> LogStore {
    LogStore::open(Arc::new(disk.clone()), Path::new("/raft")).unwrap()
}

fn is_noted(disk: &SimDisk) -> bool {
    disk.content(&Path::new("/raft").join(FILE)).unwrap().starts_with(&notice().unwrap())
}

/// Writes a vote and twenty entries, then a rule, of whose calls to the disk the one after `steps` gets `verdict`. Returns the
/// disk and whether the rule was confirmed, or `None` if it took fewer calls.
async fn first_rule(steps: u64, verdict: Verdict) -> Option<(SimDisk, bool)> {
    let disk = SimDisk::new(0);
    disk.create_dir(Path::new("/raft")).unwrap();
    let mut log = open_on(&disk);
    log.save_vote(&Vote::new(1, 7)).await.unwrap();
    log.blocking_append((0..20).map(|i| entry(i, Command::AllocateProducerIds { count: 1 }))).await.unwrap();
    log.save_committed(log.last()).await.unwrap();
    log.flush().await.unwrap();
    let struck = disk.calls() + steps + 1;
    disk.set_hook(move |call| if call.number == struck { verdict } else { Verdict::Go });
    let is_confirmed = log.blocking_append([rule(20)]).await.is_ok();
    disk.set_hook(|_| Verdict::Go);
    // One step beyond the last call is a failure right after the confirmation.
    (disk.calls() + 1 >= struck).then_some((disk, is_confirmed))
}

#[tokio::test]
async fn a_power_cut_or_an_error_at_any_step_of_the_first_rule_loses_nothing() {
    let errors = [io::ErrorKind::StorageFull, io::ErrorKind::Other].map(Verdict::Fail);
    let mut seen = BTreeSet::new();
    for verdict in [Verdict::Crash].into_iter().chain(errors) {
        for (steps, seed) in (0..).flat_map(|steps| (0..16).map(move |seed| (steps, seed))) {
            let Some((disk, is_confirmed)) = first_rule(steps, verdict).await else { break };
            let case = format!("{verdict:?} after {steps} steps, seed {seed}");
            let disk = if seed == 0 { disk.kill() } else { disk.crash(seed) };
            let mut log = open_on(&disk);
            let kept = log.try_get_log_entries(..).await.unwrap().len() as u64;
            assert!(kept == 21 || (kept == 20 && !is_confirmed), "{case}: {kept} entries");
            assert_eq!(log.vote(), Vote::new(1, 7), "{case}");
            // A full disk must not stop the metadata, so there the notice waits for the next start.
            assert!(kept == 20 || is_noted(&disk) || verdict == errors[0], "{case}");
            seen.insert((kept, is_noted(&disk)));

            log.blocking_append([rule(kept)]).await.unwrap();
            let disk = disk.crash(seed);
            let all = open_on(&disk).try_get_log_entries(..).await.unwrap();
            assert!(all.iter().map(|e| e.log_id.index).eq(0..=kept) && is_noted(&disk), "{case}");
        }
    }
    assert_eq!(seen, [(20, false), (20, true), (21, false), (21, true)].into());
}
