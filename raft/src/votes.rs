//! Decides an operator's request to give a member a vote, or to take it. Pure: facts in, the new voters out.
//!
//! Invariant: the number of voters stays the same, so each request exchanges one voter for one learner.
//!
//! Called by `admission`.

use crate::members::{self, Health};
use crate::types::{Membership, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Why the voters stay as they are. The text follows "broker N".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoExchange {
    #[error("is no member of this cluster: `lipno cluster status` names them")]
    NoMember,
    #[error("votes already")]
    IsVoter,
    #[error("has no vote")]
    IsLearner,
    #[error("gets no vote while it is down, behind or being decommissioned")]
    Unfit,
    #[error(
        "gets no vote, because all voters are well and their number must stay odd: take the vote of another broker with \
         remove-controller, and a learner gets it"
    )]
    NoVacancy,
    #[error(
        "keeps its vote, because the number of voters must stay odd and no learner is up and has the metadata: start a learner \
         that is down, or add a broker"
    )]
    NoHeir,
    #[error("stays as it is while the voters change: try again")]
    Busy,
}

/// The voters after `disk` has got a vote from a voter that is down or behind, or has left its vote to the fit learner with the
/// lowest `node.id`.
pub fn exchange(
    members: &Membership,
    disk: NodeId,
    is_to_vote: bool,
    health: impl Fn(NodeId) -> Health,
) -> Result<BTreeSet<NodeId>, NoExchange> {
    members::present(members).find(|(d, _)| *d == disk).ok_or(NoExchange::NoMember)?;
    let [voters] = members.get_joint_config().as_slice() else { return Err(NoExchange::Busy) };
    let fit = members::fit_learners(members, voters, &health);
    let (leaving, coming) = match (is_to_vote, voters.contains(&disk)) {
        (true, true) => return Err(NoExchange::IsVoter),
        (false, false) => return Err(NoExchange::IsLearner),
        (true, false) if !fit.contains(&disk) => return Err(NoExchange::Unfit),
        (true, false) => {
            let unhealthy = voters.iter().filter(|v| health(**v) > Health::Fit).max_by_key(|v| health(**v));
            (*unhealthy.ok_or(NoExchange::NoVacancy)?, disk)
        }
        (false, true) => (disk, *fit.first().ok_or(NoExchange::NoHeir)?),
    };
    Ok(voters.iter().copied().filter(|v| *v != leaving).chain([coming]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::tests::{but, members};

    fn of(
        disk: NodeId,
        is_to_vote: bool,
        health: impl Fn(NodeId) -> Health,
    ) -> Result<Vec<NodeId>, NoExchange> {
        let voters = exchange(&members(&[&[1, 2, 3]], &[1, 2, 3, 4]), disk, is_to_vote, &health)?;
        let after = members(&[&Vec::from_iter(voters.clone())], &[1, 2, 3, 4]);
        assert_eq!(members::plan(&after, |_| Health::Fit), None, "the cluster does not undo it");
        Ok(voters.into_iter().collect())
    }

    #[test]
    fn a_vote_is_taken_only_for_a_fit_learner() {
        assert_eq!(of(2, false, |_| Health::Fit), Ok(vec![1, 3, 4]));
        assert_eq!(of(2, false, but(2, Health::Leads)), Ok(vec![1, 3, 4]));
        assert_eq!(of(2, false, but(4, Health::Unfit)), Err(NoExchange::NoHeir));
        assert_eq!(of(2, false, but(4, Health::Leaving { has_ended: false })), Err(NoExchange::NoHeir));
        assert_eq!(of(4, false, |_| Health::Fit), Err(NoExchange::IsLearner));
    }

    #[test]
    fn a_vote_is_given_only_for_one_that_is_not_used() {
        assert_eq!(of(4, true, but(1, Health::Unfit)), Ok(vec![2, 3, 4]));
        let two_ail = |d| if d == 1 { Health::GivenUp } else { but(3, Health::Unfit)(d) };
        assert_eq!(of(4, true, two_ail), Ok(vec![2, 3, 4]));
        assert_eq!(of(4, true, |_| Health::Fit), Err(NoExchange::NoVacancy));
        assert_eq!(of(4, true, but(4, Health::Unfit)), Err(NoExchange::Unfit));
        assert_eq!(of(1, true, |_| Health::Fit), Err(NoExchange::IsVoter));
    }

    #[test]
    fn strangers_replaced_disks_and_a_change_under_way_are_refused() {
        assert_eq!(of(9, true, |_| Health::Fit), Err(NoExchange::NoMember));
        let replaced = members(&[&[1, 3, 12]], &[1, 2, 3, 12]);
        assert_eq!(exchange(&replaced, 2, true, but(1, Health::Unfit)), Err(NoExchange::NoMember));
        let joint = members(&[&[1], &[1, 2, 3]], &[1, 2, 3, 4]);
        assert_eq!(exchange(&joint, 2, false, |_| Health::Fit), Err(NoExchange::Busy));
    }
}
