//! RemoveRaftVoter (81), version 0. A learner replaces the voter, which continues as a broker.
//!
//! Differs: the number of voters stays odd, so it is refused without a learner that is ready.

use super::voters::{self, Named};
use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use crate::topic_admin::refused;
use protocol::Str;
use protocol::ids::BrokerId;
use protocol::message::k81_remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let named = Named {
        cluster_id: q.cluster_id.as_deref(),
        id: BrokerId(q.voter_id),
        directory: q.voter_directory_id,
    };
    let access = head.access(&broker);
    let done = match access.cluster(Op::Alter) {
        Ok(()) => voters::change(&broker, access, named, false).await,
        Err(code) => Err(refused(code)),
    };
    let (code, why) = done.err().unzip();
    RemoveRaftVoterResponse {
        error_code: code.unwrap_or_default().0,
        error_message: why.map(Str::from),
        ..Default::default()
    }
}
