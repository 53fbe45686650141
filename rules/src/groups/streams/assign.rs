//! The assignor of streams groups: a pure function of the tasks, the members and their previous targets.
//!
//! Invariants:
//! - Each process gets active tasks in proportion to its members, and its members get the same number, give or take one.
//! - As far as that allows, a task stays with its member, else in its process, else it goes where its standby is.
//! - A task's standbys are in other processes than its active one, and than each other.

use super::{Task, Tasks};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Candidate<'a> {
    pub process: &'a str,
    pub before: &'a Tasks,
}

struct Seat<'a> {
    candidate: &'a Candidate<'a>,
    /// The active tasks that it still lacks.
    room: usize,
    target: Tasks,
}

impl Seat<'_> {
    fn take(&mut self, free: &mut BTreeSet<Task>, wanted: impl Iterator<Item = Task>) {
        // By partition first, so that a member that must give up tasks keeps some of each subtopology.
        let mut wanted = Vec::from_iter(wanted.filter(|task| free.contains(task)));
        wanted.sort_by_key(|task| (task.partition, task.subtopology));
        wanted.dedup();

        for task in wanted.into_iter().take(self.room) {
            free.remove(&task);
            self.target.active.insert(task);
            self.room -= 1;
        }
    }
}

struct Claim {
    weight: usize,
    held: usize,
    /// Its standbys of tasks that have lost their owner.
    warm: usize,
}

/// Divides `total` by weight. What is left after rounding down goes to those that hold more than their share, and
/// then to those that could take over more from standbys.
fn divide(total: usize, claims: &[Claim]) -> Vec<usize> {
    let weights = claims.iter().map(|claim| claim.weight).sum::<usize>().max(1);
    let mut shares = Vec::from_iter(claims.iter().map(|claim| total * claim.weight / weights));
    let left = total - shares.iter().sum::<usize>();

    let mut rounded = Vec::from_iter(
        shares.iter_mut().zip(claims).filter(|(_, claim)| !(total * claim.weight).is_multiple_of(weights)),
    );
    rounded.sort_by_key(|(share, claim)| {
        (claim.held <= **share, claim.held + claim.warm <= **share, Reverse(total * claim.weight % weights))
    });
    rounded.into_iter().take(left).for_each(|(share, _)| *share += 1);
    shares
}

/// The members of each process, with their shares of `tasks` active tasks.
fn seats<'a>(candidates: &'a [Candidate<'a>], tasks: usize) -> Vec<Vec<(usize, Seat<'a>)>> {
    let mut processes: BTreeMap<&str, Vec<(usize, &Candidate<'_>)>> = BTreeMap::new();
    for (index, candidate) in candidates.iter().enumerate() {
        processes.entry(candidate.process).or_default().push((index, candidate));
    }

    let owned = BTreeSet::from_iter(candidates.iter().flat_map(|member| &member.before.active));
    let of_member = |(_, member): &(usize, &Candidate<'_>)| Claim {
        weight: 1,
        held: member.before.active.len(),
        warm: member.before.standby.iter().filter(|task| !owned.contains(task)).count(),
    };
    let of_process = |members: &Vec<_>| Claim {
        weight: members.len(),
        held: members.iter().map(|member| of_member(member).held).sum(),
        warm: members.iter().map(|member| of_member(member).warm).sum(),
    };
    let shares = divide(tasks, &Vec::from_iter(processes.values().map(of_process)));

    let seated = processes.into_values().zip(shares).map(|(members, share)| {
        let rooms = divide(share, &Vec::from_iter(members.iter().map(of_member)));
        let seat = |((index, candidate), room)| (index, Seat { candidate, room, target: Tasks::default() });
        members.into_iter().zip(rooms).map(seat).collect()
    });
    seated.collect()
}

/// Each candidate's target. The tasks in `stateful` get `standbys` each, if there are enough processes.
pub(super) fn assign(
    candidates: &[Candidate<'_>],
    mut free: BTreeSet<Task>,
    stateful: &[Task],
    standbys: usize,
) -> Vec<Tasks> {
    let mut processes = seats(candidates, free.len());

    let roles: [fn(&Tasks) -> &BTreeSet<Task>; 2] = [|tasks| &tasks.active, |tasks| &tasks.standby];
    for role in roles {
        for members in &mut processes {
            for (_, seat) in members.iter_mut() {
                seat.take(&mut free, role(seat.candidate.before).iter().copied());
            }
            let near = members.iter().flat_map(|(_, seat)| role(seat.candidate.before));
            let near = Vec::from_iter(near.filter(|task| free.contains(task)).copied());
            for (_, seat) in members.iter_mut().filter(|(_, seat)| seat.room > 0) {
                seat.take(&mut free, near.iter().copied());
            }
        }
    }

    // In turn, so that one member does not get a whole subtopology.
    let standbys = standbys.min(processes.len().saturating_sub(1));
    let mut all = Vec::from_iter(processes.into_iter().flatten());
    all.sort_by_key(|(index, _)| *index);
    let mut seats = Vec::from_iter(all.into_iter().map(|(_, seat)| seat));
    while !free.is_empty() && seats.iter().any(|seat| seat.room > 0) {
        for seat in seats.iter_mut().filter(|seat| seat.room > 0) {
            let next = free.first().copied();
            seat.take(&mut free, next.into_iter());
        }
    }

    if standbys > 0 {
        add_standbys(&mut seats, stateful, standbys);
    }
    seats.into_iter().map(|seat| seat.target).collect()
}

fn add_standbys(seats: &mut [Seat<'_>], stateful: &[Task], standbys: usize) {
    let mut hosts: BTreeMap<Task, Vec<&str>> = stateful.iter().map(|task| (*task, Vec::new())).collect();
    let mut load = standbys * stateful.len();
    for seat in seats.iter() {
        load += seat.target.active.len();
        for task in &seat.target.active {
            hosts.entry(*task).and_modify(|processes| processes.push(seat.candidate.process));
        }
    }
    let load_max = load.div_ceil(seats.len().max(1));

    for seat in seats.iter_mut() {
        let Candidate { process, before } = *seat.candidate;
        for task in before.standby.iter().chain(&before.active) {
            let lacking = hosts
                .get_mut(task)
                .filter(|processes| processes.len() <= standbys && !processes.contains(&process));
            if let Some(processes) = lacking.filter(|_| seat.target.count() < load_max) {
                processes.push(process);
                seat.target.standby.insert(*task);
            }
        }
    }

    let loads =
        seats.iter().enumerate().map(|(index, seat)| (seat.target.count(), index, seat.candidate.process));
    let mut by_load = BTreeSet::from_iter(loads);
    for (task, processes) in &mut hosts {
        while processes.len() <= standbys
            && let Some(least @ (load, index, process)) =
                by_load.iter().find(|(.., process)| !processes.contains(process)).copied()
            && let Some(seat) = seats.get_mut(index)
        {
            by_load.remove(&least);
            by_load.insert((load + 1, index, process));
            processes.push(process);
            seat.target.standby.insert(*task);
        }
    }
}
