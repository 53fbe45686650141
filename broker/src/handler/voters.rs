//! What AddRaftVoter and RemoveRaftVoter share: finding the member that a request names, and the codes of refusals.

use crate::broker::Broker;
use crate::error_of::of_metadata;
use crate::security::{Access, Kind, Op};
use crate::topic_admin::{self, Failed};
use protocol::ids::BrokerId;
use protocol::{ErrorCode, Uuid};
use raft::NoExchange;

/// The member that a request is about.
pub struct Named<'a> {
    pub cluster_id: Option<&'a str>,
    pub id: BrokerId,
    /// The `directory.id` of its metadata folder or of one of its log dirs. Zero, which DescribeQuorum shows, stands for any.
    pub directory: Uuid,
}

fn refused(id: BrokerId, why: NoExchange) -> Failed {
    let code = match why {
        NoExchange::IsVoter => ErrorCode::DUPLICATE_VOTER,
        NoExchange::NoMember | NoExchange::IsLearner => ErrorCode::VOTER_NOT_FOUND,
        NoExchange::Unfit | NoExchange::NoVacancy | NoExchange::NoHeir | NoExchange::Busy => {
            ErrorCode::INVALID_REQUEST
        }
    };
    (code, format!("broker {} {why}", id.0))
}

async fn exchange(broker: &Broker, named: &Named<'_>, is_to_vote: bool) -> Result<(), Failed> {
    let (image, id, directory) = (broker.metadata.image(), named.id, named.directory);
    if named.cluster_id.is_some_and(|given| given != image.cluster_id) {
        return Err((ErrorCode::INCONSISTENT_CLUSTER_ID, format!("this is cluster {}", image.cluster_id)));
    }
    let member = broker.metadata.quorum().members.into_iter().find(|m| m.broker == id);
    let disk = member.ok_or_else(|| refused(id, NoExchange::NoMember))?.raft_node;
    let is_log_dir = image.brokers.get(&id).is_some_and(|b| b.log_dirs.contains(&directory));
    if directory != Uuid::default() && raft::raft_node(directory) != disk && !is_log_dir {
        let why = format!("broker {} has no directory with this id; {} stands for any", id.0, "A".repeat(22));
        return Err((ErrorCode::VOTER_NOT_FOUND, why));
    }
    if image.level < metadata::MOVES_LEVEL && !broker.metadata.is_alone() {
        let why = "voters are exchanged only once every broker has this release and none sets level.max";
        return Err((ErrorCode::INVALID_REQUEST, why.into()));
    }
    let answer = broker.metadata.exchange_vote(disk, is_to_vote).await;
    answer.map_err(|e| (of_metadata(&e), e.to_string()))?.map_err(|why| refused(id, why))
}

/// Makes the member a voter or a learner; the caller has authorized the client. After REQUEST_TIMED_OUT the outcome is unknown.
pub async fn change(
    broker: &Broker,
    access: Access<'_>,
    named: Named<'_>,
    is_to_vote: bool,
) -> Result<(), Failed> {
    let done = exchange(broker, &named, is_to_vote).await;
    let detail = format!("{} voter {}", if is_to_vote { "add" } else { "remove" }, named.id.0);
    access.changed(Op::Alter, Kind::Cluster, metadata::CLUSTER_NAME, &detail, topic_admin::code_of(&done));
    done
}
