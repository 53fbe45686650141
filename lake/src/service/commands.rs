//! The commands of `lipno lake` whose job needs something of another job. They run on `LakeService::rebuilds`.

use crate::jobs::rebuild::{self, RebuildReport};
use crate::jobs::repair::{self, RepairReport, RepairRequest};
use crate::service::state::LakeService;
use crate::table::job::JobProgress;
use lipno_broker::broker::Broker;
use lipno_broker::topics::TopicEntry;
use std::sync::Arc;
use tiering::LakeError;

/// Rebuilds a topic's table, or resumes its rebuild. `is_stopped` is checked between ranges.
pub async fn rebuild(
    broker: &Arc<Broker>,
    service: &LakeService,
    topic: &Arc<TopicEntry>,
    is_stopped: impl Fn() -> bool,
    progress: impl FnMut(JobProgress),
) -> Result<RebuildReport, LakeError> {
    let stop = service.rebuilds.stop_flag();
    let fill_older_files = service.fill_older_files(broker);

    rebuild::rebuild(broker, &service.shared, topic, &fill_older_files, &stop, is_stopped, progress).await
}

/// Surveys a table, and acts if the request says so and nothing stands against it.
pub async fn repair(
    broker: &Arc<Broker>,
    service: &LakeService,
    request: &RepairRequest,
    is_stopped: &dyn Fn() -> bool,
) -> Result<RepairReport, LakeError> {
    let stop = service.rebuilds.stop_flag();
    // Damage that is still noted would keep a cold topic's records on the disks.
    let forget_damage = || service.cold.forget(request.topic);

    repair::run(broker, &service.shared, request, &stop, is_stopped, forget_damage).await
}
