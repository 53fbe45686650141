//! Reads `cluster.rebalance*`, which the controller's balancer follows. All of them can change while the broker runs.

use super::ConfigError;
use super::broker::Reader;
use rules::cluster::balancer::{BalanceConfig, Mode};

pub(super) fn read(r: &Reader<'_>) -> Result<BalanceConfig, ConfigError> {
    let word = r.word("cluster.rebalance")?;
    Ok(BalanceConfig {
        mode: [Mode::All, Mode::Leaders, Mode::Off].into_iter().find(|mode| mode.name() == word),
        patience_ms: r.number("cluster.rebalance.patience.ms")?,
        dead_ms: r.number("cluster.rebalance.dead.ms")?,
        bytes_gap_min: r.number("cluster.rebalance.min.bytes")?,
        full_percent: r.number("cluster.rebalance.full.percent")?,
        moves_placed: r.flag("cluster.rebalance.assigned.enable")?,
    })
}
