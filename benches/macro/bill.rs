//! Calculates what a cluster costs in AWS, for the sizing page. Nothing here is measured there.
//!
//! The page states the assumptions and prices in words, so a change here needs one there.

use crate::report::short;

/// The columns, in MB/s as producers send them.
const RATES: [f64; 4] = [1.0, 10.0, 100.0, 1_000.0];
const HOURS: f64 = 730.0;
const ZONES: f64 = 3.0;
const TOPICS: f64 = 10.0;
const PARTITIONS: f64 = 60.0;
const KEPT_DAYS: f64 = 7.0;
const LOCAL_HOURS: f64 = 6.0;
/// A table's bytes over those of its log.
const TABLE_RATIO: f64 = 1.3;
/// How much of a broker and of a disk may be in use.
const BROKER_USE: f64 = 0.5;
const DISK_USE: f64 = 0.8;
/// So much of a partition's log makes a data file, unless a minute is over before.
const FILE_MB: f64 = 134.0;

/// Dollars, from the list prices of us-east-1.
mod price {
    pub const CORE_HOUR: f64 = 0.0408;
    pub const DISK_GB: f64 = 0.08;
    pub const DISK_MB_A_SECOND: f64 = 0.04;
    pub const FREE_DISK_MB_A_SECOND: f64 = 125.0;
    pub const S3_GB: f64 = 0.023;
    pub const PUT: f64 = 5e-6;
    pub const GET: f64 = 0.4e-6;
    pub const ZONE_GB: f64 = 0.02;
}

/// What a broker can run out of.
struct Resource {
    name: &'static str,
    /// What the cluster needs of it for each MB that is produced.
    needed: f64,
    /// What a core of an m7g machine brings of it in a second.
    of_a_core: f64,
}

const RESOURCES: [Resource; 3] = [
    // Records are four times as large unpacked, a core converts and proves 125 MB/s of them, and three replicas take 2.2 CPU-s/GB.
    Resource { name: "CPU", needed: 4.0 / 125.0 + 0.0022, of_a_core: 1.0 },
    Resource { name: "disks' bandwidth", needed: ZONES, of_a_core: 39.0 },
    // Outbound: two followers, a consumer, and the table's files, which a merge writes a second time.
    Resource { name: "network", needed: 3.0 + 2.0 * TABLE_RATIO, of_a_core: 58.0 },
];

struct Cluster {
    rate: f64,
    brokers: f64,
    cores_each: f64,
}

impl Cluster {
    /// The smallest one for this rate, with as many brokers in each zone, of 2 to 16 cores.
    fn for_rate(rate: f64) -> Cluster {
        let cores =
            RESOURCES.iter().map(|it| rate * it.needed / it.of_a_core / BROKER_USE).fold(0.0, f64::max);
        let cores_each = [2.0, 4.0, 8.0].into_iter().find(|each| each * ZONES >= cores).unwrap_or(16.0);
        Cluster { rate, brokers: (cores / cores_each / ZONES).ceil() * ZONES, cores_each }
    }

    fn gb_in(&self, hours: f64) -> f64 {
        self.rate * 3.6 * hours
    }

    fn machines(&self) -> f64 {
        self.brokers * self.cores_each * HOURS * price::CORE_HOUR
    }

    fn disks(&self, hours: f64) -> f64 {
        let bought_rate = self.rate * ZONES / BROKER_USE - self.brokers * price::FREE_DISK_MB_A_SECOND;
        self.gb_in(hours) * ZONES / DISK_USE * price::DISK_GB + bought_rate.max(0.0) * price::DISK_MB_A_SECOND
    }

    fn tables(&self) -> f64 {
        self.gb_in(KEPT_DAYS * 24.0) * TABLE_RATIO * price::S3_GB
    }

    /// Each minute, each broker commits to each table, and each partition's rows are stored, read back and merged once.
    fn requests(&self) -> f64 {
        let commits = TOPICS * self.brokers.min(PARTITIONS / TOPICS);
        let files = (self.rate * 60.0 / FILE_MB).max(PARTITIONS);
        let a_minute =
            commits * (5.0 * price::PUT + 2.0 * price::GET) + 2.0 * files * (price::PUT + 2.0 * price::GET);
        a_minute * 60.0 * HOURS
    }

    fn producers(&self) -> f64 {
        self.gb_in(HOURS) * (ZONES - 1.0) / ZONES * price::ZONE_GB
    }

    fn replication(&self) -> f64 {
        self.gb_in(HOURS) * (ZONES - 1.0) * price::ZONE_GB
    }

    fn total(&self, local_hours: f64) -> f64 {
        self.machines()
            + self.disks(local_hours)
            + self.tables()
            + self.requests()
            + self.producers()
            + self.replication()
    }

    /// The share of a resource that is in use.
    fn use_of(&self, resource: &Resource) -> f64 {
        self.rate * resource.needed / (resource.of_a_core * self.brokers * self.cores_each)
    }
}

/// Whole dollars, with three digits at most that are not zero.
fn dollars(amount: f64) -> String {
    let unit = 10f64.powf((amount.log10().floor() - 2.0).max(0.0));
    let text = short((amount / unit).round() * unit);
    format!("${}", text.split('.').next().unwrap_or_default())
}

pub fn table() -> String {
    let clusters = RATES.map(Cluster::for_rate);
    let row = |name: &str, cell: &dyn Fn(&Cluster) -> String| {
        format!("| {name} | {} |\n", Vec::from_iter(clusters.iter().map(cell)).join(" | "))
    };

    let mut rows = vec![
        row("a month at", &|cluster| format!("{} MB/s", cluster.rate)),
        row("---", &|_| "---".into()),
        row("brokers × cores", &|cluster| format!("{} × {}", cluster.brokers, cluster.cores_each)),
    ];
    rows.extend(RESOURCES.iter().map(|resource| {
        row(&format!("{} in use", resource.name), &|cluster| {
            format!("{:.0} %", 100.0 * cluster.use_of(resource))
        })
    }));
    rows.extend([
        row("machines", &|cluster| dollars(cluster.machines())),
        row("disks", &|cluster| dollars(cluster.disks(LOCAL_HOURS))),
        row("tables in S3", &|cluster| dollars(cluster.tables())),
        row("requests to S3", &|cluster| dollars(cluster.requests())),
        row("producers to leaders in other zones", &|cluster| dollars(cluster.producers())),
        row("replication between zones", &|cluster| dollars(cluster.replication())),
        row("**together**", &|cluster| format!("**{}**", dollars(cluster.total(LOCAL_HOURS)))),
        row("if producers stay in their zone", &|cluster| {
            dollars(cluster.total(LOCAL_HOURS) - cluster.producers())
        }),
        row("without cold topics", &|cluster| dollars(cluster.total(KEPT_DAYS * 24.0))),
    ]);
    rows.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_rounded_to_three_digits() {
        assert_eq!([12.4, 178.7, 1_051.2, 105_120.0].map(dollars), ["$12", "$179", "$1,050", "$105,000"]);
    }

    #[test]
    fn no_cluster_uses_more_than_half_of_anything() {
        for cluster in RATES.map(Cluster::for_rate) {
            assert!(RESOURCES.iter().all(|resource| cluster.use_of(resource) <= BROKER_USE));
        }
    }
}
