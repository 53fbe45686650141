//! Turns `RUST_LOG` into tracing's filter, so that a module's name keeps working after the module has moved.

/// Silences openraft, which logs each message to an absent broker as an error; Lipno itself logs fatal Raft errors.
/// `openraft=info` in `RUST_LOG` overrides this.
pub const QUIET: &str = "openraft=off";

/// A name in `RUST_LOG`, and a target outside of it that the name also covers. Later rows win.
const LOG_ALIASES: &[(&str, &str)] = &[
    ("lipno", "replica"),
    ("lipno", "lake"),
    ("lipno", "tiering::read"),
    ("lipno::lake", "lake"),
    ("lipno::lake", "tiering::read"),
    ("lipno::tier_link", "lake::jobs::write::task"),
    ("lipno::net", "lipno::connection"),
    ("lipno::coordinator", "replica::load"),
    ("lipno::coordinator", "lipno::groups"),
    ("lipno::coordinator", "lipno::transactions"),
    ("lipno::coordinator::transactions", "lipno::transactions"),
    ("lipno::controller", "lipno::cluster::controller"),
    ("lipno::coordinator_log", "lipno::coordinator"),
    ("lipno::hanging", "lipno::transactions::hanging"),
    ("lipno::http::catalog", "lipno::http::api::catalog"),
    ("lipno::http::connection", "lipno::http::listener::connection"),
    ("lipno::http::lake_tables", "lipno::http::api::tables"),
    ("lipno::http::thread", "lipno::http::listener::thread"),
    ("lipno::lake::again", "lake::jobs::begin_again"),
    ("lipno::lake::closed", "lake::jobs::write::deleted_topics"),
    ("lipno::lake::columns", "lake::table::columns"),
    ("lipno::lake::columns", "lake::table::shaper"),
    ("lipno::lake::commit", "lake::table::commit"),
    ("lipno::lake::conversions", "lake::jobs::write::conversions"),
    ("lipno::lake::farewell", "lipno::lake::final_commit"),
    ("lipno::lake::home", "lake::table::role"),
    ("lipno::lake::lost", "lake::service::status::lost"),
    ("lipno::lake::pauses", "lake::table::pauses"),
    ("lipno::lake::read", "tiering::read"),
    ("lipno::lake::rebuild", "lake::jobs::rebuild"),
    ("lipno::lake::sharing", "lake::service::sharing"),
    ("lipno::lake::sweeps", "lake::jobs::sweep"),
    ("lipno::lake::tidy", "lake::jobs::merge"),
    ("lipno::lake::tidy", "lake::table::job"),
    ("lipno::lake::upkeep", "lake::service::maintenance"),
    ("lipno::net::connection", "lipno::connection"),
    ("lipno::net::listener", "lipno::connection::listener"),
    ("lipno::pacing", "lipno::slowness"),
    ("lake::arrange", "lake::jobs::arrange"),
    ("lake::cluster", "lake::service::sharing"),
    ("lake::cluster", "lake::table::pauses"),
    ("lake::cluster", "lake::table::role"),
    ("lake::cold", "lake::jobs::cold"),
    ("lake::columns", "lake::table::columns"),
    ("lake::columns", "lake::table::shaper"),
    ("lake::evidence", "lake::table::removal"),
    ("lake::keys", "lake::service::keys"),
    ("lake::latest", "lake::jobs::latest"),
    ("lake::live", "lake::jobs::live"),
    ("lake::maintain", "lake::jobs::begin_again"),
    ("lake::maintain", "lake::jobs::merge"),
    ("lake::maintain", "lake::jobs::sweep"),
    ("lake::maintain", "lake::service::maintenance"),
    ("lake::maintain", "lake::table::job"),
    ("lake::publish", "lake::jobs::publish"),
    ("lake::rebuild", "lake::jobs::rebuild"),
    ("lake::repair", "lake::jobs::repair"),
    ("lake::saves", "lake::jobs::saves"),
    ("lake::schemas", "lake::table::schemas"),
    ("lake::status", "lake::service::status"),
    ("lake::write", "lake::jobs::write"),
    ("lake::write", "lake::table::commit"),
    ("lake::write", "lake::table::removal::unproposed"),
    ("lake::cluster::pauses", "lake::table::pauses"),
    ("lake::cluster::role", "lake::table::role"),
    ("lake::cluster::sharing", "lake::service::sharing"),
    ("lake::evidence::tables", "lake::table::removal::door"),
    ("lake::maintain::begin_again", "lake::jobs::begin_again"),
    ("lake::maintain::merge", "lake::jobs::merge"),
    ("lake::maintain::merge", "lake::table::job"),
    ("lake::maintain::orphans", "lake::jobs::sweep"),
    ("lake::maintain::task", "lake::service::maintenance"),
    ("lake::write::unproposed", "lake::table::removal::unproposed"),
    ("raft::meet", "raft::discovery"),
    ("storage::next", "storage::log::roll"),
    ("storage::truncate", "storage::log::truncate"),
    ("storage::upkeep", "storage::log::upkeep"),
    ("tiering::sweep", "tiering::orphans::sweep"),
];

/// The filter for a value of `RUST_LOG`. The value's own directives come last, so they win.
pub fn log_filter(text: &str) -> String {
    let mut filter = QUIET.to_string();
    for (name, target) in LOG_ALIASES {
        let rests = text.split(',').filter_map(|directive| directive.strip_prefix(*name));
        // The lake's folders have moved with the modules in them.
        let is_inner = |rest: &str| name.starts_with("lake::") && rest.starts_with("::");
        for rest in rests.filter(|rest| rest.is_empty() || rest.starts_with('=') || is_inner(rest)) {
            filter.push_str(&format!(",{target}{rest}"));
        }
    }
    filter.split(',').chain(text.split(',')).map(for_both_crates).collect::<Vec<_>>().join(",")
}

/// `lipno::` names the modules of the broker's crate, too. `lipno` alone does anyway, because a target counts as a prefix.
fn for_both_crates(directive: &str) -> String {
    match directive.trim_start().strip_prefix("lipno::") {
        Some(rest) => format!("{directive},lipno_broker::{rest}"),
        None => directive.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::EnvFilter;

    #[test]
    fn a_name_in_rust_log_stands_for_its_aliases() {
        assert!(log_filter("lake::cold::reads=debug").contains(",lake::jobs::cold::reads=debug,"));
        assert_eq!(
            log_filter("lipno::net=debug,info"),
            "openraft=off,lipno::connection=debug,lipno_broker::connection=debug,lipno::net=debug,lipno_broker::net=debug,info"
        );
        assert_eq!(
            log_filter("lipno=debug,replica=warn"),
            "openraft=off,replica=debug,lake=debug,tiering::read=debug,lipno=debug,replica=warn"
        );
    }

    /// Whether the network, the lake in each crate, groups and transactions log at the level `debug`.
    fn debugged(text: &str) -> [bool; 5] {
        use tracing::{Level, enabled};
        let filter = EnvFilter::try_new(log_filter(text)).unwrap();
        tracing::subscriber::with_default(tracing_subscriber::fmt().with_env_filter(filter).finish(), || {
            [
                enabled!(target: "lipno_broker::connection", Level::DEBUG),
                enabled!(target: "lipno_broker::lake::final_commit", Level::DEBUG),
                enabled!(target: "lake::table::commit", Level::DEBUG),
                enabled!(target: "lipno_broker::groups::forward", Level::DEBUG),
                enabled!(target: "lipno_broker::transactions", Level::DEBUG),
            ]
        })
    }

    #[test]
    fn rust_log_knows_both_crates_by_one_name() {
        assert!(std::any::type_name::<lipno_broker::net::admission::Net>().starts_with("lipno_broker::net"));
        assert_eq!(debugged("lipno=debug"), [true; 5]);
        assert_eq!(debugged("lipno::net=debug,info"), [true, false, false, false, false]);
        assert_eq!(debugged("lipno::lake::commit=debug"), [false, false, true, false, false]);
        assert_eq!(debugged("lipno::lake"), [false, true, true, false, false]);
        assert_eq!(debugged("lipno::net=warn,lipno=debug"), [false, true, true, true, true]);
        assert_eq!(debugged("lipno::coordinator=debug"), [false, false, false, true, true]);
        let text = "lipno::coordinator::transactions=warn,lipno::coordinator=debug";
        assert_eq!(debugged(text), [false, false, false, true, false]);
    }
}
