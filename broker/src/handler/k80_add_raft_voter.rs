//! AddRaftVoter (80), versions 0-1. A learner replaces a voter that is down or behind.
//!
//! Differs: the number of voters stays odd, so the request is refused while all are healthy. The listeners are ignored, because
//! the cluster knows the learner's address. The response always waits for the commit.

use super::voters::{self, Named};
use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use crate::topic_admin::refused;
use protocol::Str;
use protocol::ids::BrokerId;
use protocol::message::k80_add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let named = Named {
        cluster_id: q.cluster_id.as_deref(),
        id: BrokerId(q.voter_id),
        directory: q.voter_directory_id,
    };
    let access = head.access(&broker);
    let done = match access.cluster(Op::Alter) {
        Ok(()) => voters::change(&broker, access, named, true).await,
        Err(code) => Err(refused(code)),
    };
    let (code, why) = done.err().unzip();
    AddRaftVoterResponse {
        error_code: code.unwrap_or_default().0,
        error_message: why.map(Str::from),
        ..Default::default()
    }
}
