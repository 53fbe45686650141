//! Merges the sources of configs by precedence.
//!
//! Invariants:
//! - Precedence, lowest first: a container image's defaults; Kafka's file and `KAFKA_*`, which are one source as in Kafka's
//!   images; Lipno's own file; `LIPNO_*`; flags.
//! - With Kafka's files and variables, all data is in the first of `log.dirs`, as in Kafka, unless `data.dir` is set.
//! - None of these rules ever swaps a broker's data for an empty folder.
//!
//! Called by `server::cli`.

use super::{FromFile, Values, kafka};
use crate::config::broker::{lay_over, text_of};
use crate::config::topic::{self, words};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// What all sources say together.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Merged {
    pub values: Values,
    /// Keys that only Kafka's files and variables have.
    pub of_kafka: BTreeSet<String>,
    /// For the log, once it starts.
    pub remarks: Vec<String>,
}

/// Where configs come from.
#[derive(Debug, Default)]
pub struct Sources {
    /// A container image's defaults.
    pub defaults: Values,
    pub file: Option<FromFile>,
    /// `KAFKA_*`.
    pub variables: Values,
    /// `LIPNO_*` and the flags, in this order.
    pub own: Vec<Values>,
}

/// Kafka's configs of folders.
const FOLDERS: [&str; 2] = ["log.dirs", "metadata.log.dir"];

/// `has_data` tells whether a broker used a folder before.
pub fn merge(sources: Sources, has_data: impl Fn(&Path) -> bool) -> Merged {
    let Sources { mut defaults, file, mut variables, own } = sources;
    let (of_file, first) = match file {
        Some(FromFile::Kafkas(values)) => (Some(values), None),
        Some(FromFile::Own(values)) => (None, Some(values)),
        None => (None, None),
    };
    // Kafka has no such config: a stray variable must not exchange the folder that the data lies in.
    variables.remove("data.dir");
    kafka::rename(&mut defaults);
    let mut mine = Values::new();
    for mut layer in first.into_iter().chain(own) {
        kafka::rename(&mut layer);
        lay_over(&mut mine, layer);
    }
    let all = |variables: &Values| {
        let (mut values, topics) = kafkas(of_file.as_ref(), variables);
        let mut remarks = Vec::from_iter(topics);
        lay_under(&mut values, defaults.clone(), &mine, &has_data);
        remarks.extend(choose_folders(&mut values, &mine, &has_data));
        let of_kafka = values.keys().filter(|k| !mine.contains_key(*k)).cloned().collect();
        lay_over(&mut values, mine.clone());
        Merged { values, of_kafka, remarks }
    };
    let mut merged = all(&variables);
    let new = first_log_dir(&merged.values);
    // The broker may have first started without these variables, or in a release where KAFKA_LOG_DIR won over the file's
    // log.dirs.
    let (mut without, mut nearer) = (variables.clone(), variables.clone());
    without.retain(|key, _| key != "log.dir" && !FOLDERS.contains(&key.as_str()));
    kafka::rename(&mut nearer);
    for other in [without, nearer].iter().filter(|other| **other != variables) {
        let mut other = all(other);
        let old = first_log_dir(&other.values);
        if old != new && has_data(&old) && !has_data(&new) {
            other.remarks.push(format!(
                "log.dirs={} of Kafka's configs is ignored, because this broker's data is in {}: to begin anew there, set \
                 log.dirs with --set",
                text_of(&merged.values, "log.dirs"),
                old.display()
            ));
            merged = other;
            break;
        }
        // Both folders have data and either may be the intended one, so only warn.
        if has_data(&old) && !log_dirs_of(&merged.values).iter().any(|dir| is_same(dir, &old)) {
            merged.remarks.push(format!(
                "{} has a broker's data, too, but {} is used: if topics are missing, check KAFKA_LOG_DIRS and KAFKA_LOG_DIR",
                old.display(),
                new.display()
            ));
        }
    }
    if variables.contains_key("metadata.log.dir") && !mine.contains_key("metadata.log.dir") {
        keep_metadata(&mut merged, &mine, &has_data);
    }
    if text_of(&merged.values, "metadata.log.dir").is_empty()
        && let Some(home) = find_home(&merged.values, &mine, &has_data)
        && !is_same(&home, Path::new(text_of(&merged.values, "data.dir")))
    {
        merged.values.insert("data.dir".into(), home.display().to_string());
    }
    find_logs(&mut merged.values, &has_data);
    merged
}

fn log_dirs_of(values: &Values) -> Vec<PathBuf> {
    let named: Vec<PathBuf> = words(text_of(values, "log.dirs")).map(PathBuf::from).collect();
    if named.is_empty() { vec![first_log_dir(values)] } else { named }
}

fn is_same(a: &Path, b: &Path) -> bool {
    std::path::absolute(a).ok() == std::path::absolute(b).ok()
}

/// Logs cannot be served with new metadata, so a variable that names an empty folder for it is a stray one.
fn keep_metadata(merged: &mut Merged, mine: &Values, has_data: impl Fn(&Path) -> bool) {
    let named = text_of(&merged.values, "metadata.log.dir").to_string();
    if !named.is_empty()
        && !has_data(Path::new(&named))
        && log_dirs_of(&merged.values).iter().any(|dir| has_data(dir.as_path()))
        && let Some(home) = find_home(&merged.values, mine, &has_data)
    {
        merged.values.remove("metadata.log.dir");
        merged.remarks.push(format!(
            "metadata.log.dir={named} of Kafka's configs is ignored, because this broker's metadata is in {}",
            home.join("raft").display()
        ));
    }
}

/// The folder that already has `raft/`, and so the lake. All log dirs are searched, because their order means nothing to Kafka.
fn find_home(values: &Values, mine: &Values, has_data: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let others = if mine.contains_key("data.dir") { Vec::new() } else { log_dirs_of(values) };
    let usual = PathBuf::from(text_of(values, "data.dir"));
    std::iter::once(usual).chain(others).find(|dir| has_data(&dir.join("raft")))
}

/// A folder that began as `data.dir` has its partitions in `logs/`, one that began as Kafka's log dir has them in itself. It
/// keeps its layout, however it is named later.
fn find_logs(values: &mut Values, has_data: impl Fn(&Path) -> bool) {
    let home = PathBuf::from(text_of(values, "data.dir"));
    let below = home.join("logs");
    let (unused, used) = match (has_data(&home.join("raft")), has_data(&home), has_data(&below)) {
        (true, true, false) => (below, home),
        (true, false, true) => (home, below),
        _ => return,
    };
    let dirs = log_dirs_of(values);
    if dirs.iter().any(|dir| is_same(dir, &unused)) && !dirs.iter().any(|dir| is_same(dir, &used)) {
        let found = dirs.iter().map(|dir| if is_same(dir, &unused) { &used } else { dir });
        let names: Vec<String> = found.map(|dir| dir.display().to_string()).collect();
        values.insert("log.dirs".into(), names.join(","));
    }
}

fn first_log_dir(values: &Values) -> PathBuf {
    let dirs = text_of(values, "log.dirs");
    match dirs.split(',').next().map(str::trim) {
        Some(dir) if !dir.is_empty() => PathBuf::from(dir),
        _ => Path::new(text_of(values, "data.dir")).join("logs"),
    }
}

/// Merges Kafka's file and variables as its images do: a variable replaces the file's line of the same name, and only then is one
/// of a config's several names chosen. Also returns a warning about topic configs, which Kafka would ignore.
fn kafkas(file: Option<&Values>, variables: &Values) -> (Values, Option<String>) {
    let mut all = file.cloned().unwrap_or_default();
    all.extend(variables.clone());
    kafka::rename(&mut all);
    // A file without listeners means all interfaces.
    let usual = || file.map(|_| "PLAINTEXT://:9092".to_string());
    if !all.contains_key("listeners")
        && let Some(listeners) = derived_listeners(variables).or_else(usual)
    {
        all.insert("listeners".into(), listeners);
    }
    // `retention.ms` deletes nothing at Kafka, where the broker's config is `log.retention.ms`.
    let brokers = |key: &str| topic::definition(key).map(|d| d.broker_name).filter(|name| *name != key);
    let of_topics: Vec<String> =
        all.keys().filter_map(|key| Some(format!("{key} (the broker's is {})", brokers(key)?))).collect();
    all.retain(|key, _| brokers(key).is_none());
    let remark =
        || format!("ignored, as by Kafka, because these are configs of topics: {}", of_topics.join(", "));
    (all, (!of_topics.is_empty()).then(remark))
}

/// Kafka's images listen on all interfaces, at the ports that are advertised, if only those are set.
fn derived_listeners(variables: &Values) -> Option<String> {
    let bind = |item: &str| {
        let (name, address) = item.split_once("://")?;
        let (_, port) = address.rsplit_once(':')?;
        Some(format!("{name}://0.0.0.0:{port}"))
    };
    // A malformed address is refused later, as `advertised.listeners`.
    let all: Option<Vec<String>> = variables.get("advertised.listeners")?.split(',').map(bind).collect();
    all.map(|all| all.join(","))
}

/// Adds a container image's defaults below `values`. Its advertised address is dropped if other listeners are set, and its log
/// dirs if another data folder is set and they hold no data.
fn lay_under(values: &mut Values, mut defaults: Values, mine: &Values, has_data: impl Fn(&Path) -> bool) {
    let set = |key: &str| mine.get(key).or_else(|| values.get(key));
    // Another spelling of the default listeners is not a change.
    let usual = text_of(&defaults, "listeners");
    let all = usual.replace("://:", "://0.0.0.0:");
    let is_other = |l: &String| ![usual, &all, all.trim_start_matches("PLAINTEXT://")].contains(&l.trim());
    let other_listeners = set("listeners").is_some_and(is_other);
    let other_folder = set("data.dir").is_some() && !has_data(&first_log_dir(&defaults));
    defaults.retain(|key, _| match key.as_str() {
        "advertised.listeners" => !other_listeners,
        "log.dirs" => !other_folder,
        _ => true,
    });
    lay_over(&mut defaults, std::mem::take(values));
    *values = defaults;
}

/// Reconciles Kafka's folders with Lipno's own `data.dir`, which is to hold everything. A folder that has a broker's data stays
/// in use. Returns a warning for the operator.
fn choose_folders(values: &mut Values, mine: &Values, has_data: impl Fn(&Path) -> bool) -> Option<String> {
    let log_dirs: Vec<PathBuf> = words(text_of(values, "log.dirs")).map(PathBuf::from).collect();
    let metadata = PathBuf::from(text_of(values, "metadata.log.dir"));
    // Kafka keeps metadata among the logs; here they need a folder of their own.
    if log_dirs.contains(&metadata) {
        values.insert("metadata.log.dir".into(), metadata.join("raft").display().to_string());
    }
    let Some(data_dir) = mine.get("data.dir") else {
        if let Some(first) = log_dirs.first().filter(|_| !mine.contains_key("log.dirs")) {
            values.entry("data.dir".into()).or_insert(first.display().to_string());
        }
        return None;
    };
    let is_idle = |key: &&str| values.contains_key(*key) && !mine.contains_key(*key);
    let named: Vec<&str> = FOLDERS.into_iter().filter(is_idle).collect();
    let folders = || named.iter().flat_map(|key| words(text_of(values, key)).map(Path::new));
    if folders().all(|dir| dir.starts_with(data_dir.trim())) {
        return None;
    }
    let is_used = folders().any(has_data);
    let pairs: Vec<String> = named.iter().map(|key| format!("{key}={}", text_of(values, key))).collect();
    let pairs = pairs.join(" and ");
    if is_used {
        return Some(format!(
            "{pairs} counts beside data.dir={data_dir}, because it has a broker's data: to leave that, set log.dirs, too"
        ));
    }
    values.retain(|key, _| !named.contains(&key.as_str()));
    Some(format!("{pairs} is ignored, because data.dir={data_dir} is set"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    }

    /// A file, `KAFKA_*` variables, and Lipno's own.
    fn of(file: Option<FromFile>, variables: &[(&str, &str)], own: &[(&str, &str)]) -> Sources {
        Sources { file, variables: values(variables), own: vec![values(own)], defaults: Values::new() }
    }

    fn kafkas(pairs: &[(&str, &str)]) -> Option<FromFile> {
        Some(FromFile::Kafkas(values(pairs)))
    }

    fn used(folder: &'static str) -> impl Fn(&Path) -> bool {
        move |dir: &Path| dir == Path::new(folder)
    }

    fn none(_: &Path) -> bool {
        false
    }

    #[test]
    fn the_order_of_sources() {
        let of = |key: &str, file: Option<FromFile>, variables: &[(&str, &str)], own: &[(&str, &str)]| {
            let merged = merge(of(file, variables, own), none);
            merged.values.get(key).cloned().unwrap_or_default()
        };
        let theirs = || kafkas(&[("broker.id", "1")]);
        let own = || Some(FromFile::Own(values(&[("node.id", "1")])));
        assert_eq!(of("node.id", theirs(), &[], &[]), "1");
        assert_eq!(of("node.id", theirs(), &[("node.id", "2")], &[]), "2");
        assert_eq!(of("node.id", own(), &[("broker.id", "2")], &[]), "1");
        assert_eq!(of("node.id", own(), &[("node.id", "2")], &[("node.id", "3")]), "3");
        assert_eq!(of("listeners", theirs(), &[], &[]), "PLAINTEXT://:9092");
        assert_eq!(of("listeners", own(), &[], &[]), "");
        let told = ("advertised.listeners", "A://h:1,B://[::1]:2");
        assert_eq!(of("listeners", own(), &[told], &[]), "A://0.0.0.0:1,B://0.0.0.0:2");
        assert_eq!(of("listeners", own(), &[told, ("listeners", "A://:1")], &[]), "A://:1");
        assert_eq!(of("listeners", kafkas(&[("listeners", "A://:3")]), &[told], &[]), "A://:3");
    }

    #[test]
    fn kafkas_file_and_variables_are_one_source() {
        let file = || kafkas(&[("log.dirs", "/data"), ("log.retention.ms", "-1")]);
        let variables = [("log.dir", "/other"), ("log.retention.hours", "24")];
        let merged = merge(of(file(), &variables, &[]), none).values;
        assert_eq!(merged["log.dirs"], "/data");
        assert_eq!(crate::config::broker::topic_defaults(&merged).unwrap().0["retention.ms"], "-1");
        let same = merge(of(file(), &[("log.retention.ms", "5")], &[]), none).values;
        assert_eq!(same["log.retention.ms"], "5");
    }

    #[test]
    fn kafka_passes_over_configs_of_topics() {
        let pairs = [("retention.ms", "1000"), ("cleanup.policy", "compact"), ("compression.type", "gzip")];
        for sources in [of(None, &pairs, &[]), of(kafkas(&pairs), &[], &[])] {
            let merged = merge(sources, none);
            assert_eq!(
                merged.values.get("compression.type").unwrap(),
                "gzip",
                "the broker's has this name, too"
            );
            assert!(
                !merged.values.contains_key("retention.ms") && !merged.values.contains_key("cleanup.policy")
            );
            let [remark] = merged.remarks.as_slice() else { panic!("{:?}", merged.remarks) };
            assert!(remark.contains("retention.ms (the broker's is log.retention.ms)"), "{remark}");
        }
        assert_eq!(merge(of(None, &[], &pairs), none).values, values(&pairs), "Lipno's own take them");
    }

    #[test]
    fn kafkas_log_dirs_hold_everything() {
        let dirs = [("log.dirs", "/k1,/k2")];
        let data = |sources: Sources| merge(sources, none).values.get("data.dir").cloned();
        assert_eq!(data(of(kafkas(&dirs), &[], &[])).as_deref(), Some("/k1"));
        assert_eq!(data(of(None, &dirs, &[])).as_deref(), Some("/k1"));
        assert_eq!(data(of(kafkas(&dirs), &dirs, &[("data.dir", "/d")])).as_deref(), Some("/d"));
        assert_eq!(data(of(Some(FromFile::Own(values(&dirs))), &[], &[])), None);
        assert_eq!(data(of(kafkas(&dirs), &[], &[("log.dirs", "/own")])), None);
    }

    #[test]
    fn metadata_may_lie_among_kafkas_logs() {
        let metadata = |dir: &str| {
            let file = kafkas(&[("log.dirs", "/k1, /k2"), ("metadata.log.dir", dir)]);
            merge(of(file, &[], &[]), none).values["metadata.log.dir"].clone()
        };
        assert_eq!([metadata("/k2/"), metadata("/m")], ["/k2/raft", "/m"]);
    }

    #[test]
    fn the_data_dir_holds_everything_unless_kafkas_folders_are_in_use() {
        let file = || kafkas(&[("log.dirs", "/k1,/k2"), ("metadata.log.dir", "/m")]);
        let own = [("data.dir", "/d")];
        let merged = merge(of(file(), &[], &own), none);
        assert!(!merged.values.contains_key("log.dirs") && !merged.values.contains_key("metadata.log.dir"));
        assert!(
            merged.remarks[0].contains("log.dirs=/k1,/k2 and metadata.log.dir=/m is ignored"),
            "{merged:?}"
        );
        for folder in ["/k1", "/k2", "/m"] {
            let merged = merge(of(file(), &[], &own), used(folder));
            assert_eq!((&*merged.values["log.dirs"], &*merged.values["metadata.log.dir"]), ("/k1,/k2", "/m"));
            assert!(merged.remarks[0].contains("counts beside data.dir=/d"), "{merged:?}");
        }
        let inside = merge(of(None, &[("log.dirs", "/d/logs")], &own), none);
        assert_eq!((&*inside.values["log.dirs"], inside.remarks.len()), ("/d/logs", 0));
    }

    #[test]
    fn data_is_not_exchanged_for_an_empty_folder() {
        let dirs = [("log.dirs", "/k"), ("num.partitions", "3")];
        let kept = merge(of(None, &dirs, &[]), used("./lipno-data/logs"));
        assert_eq!(kept.values, values(&[("num.partitions", "3")]));
        assert!(kept.remarks[0].contains("log.dirs=/k of Kafka's configs is ignored"), "{:?}", kept.remarks);
        let own = [("data.dir", "/d")];
        assert_eq!(merge(of(None, &dirs, &own), used("/d/logs")).values.get("log.dirs"), None);
        // A broker that began with the variable goes on with it, whatever else lies around.
        assert_eq!(merge(of(None, &dirs, &own), used("/k")).values["log.dirs"], "/k");
        assert_eq!(merge(of(None, &dirs, &own), |_| true).values["log.dirs"], "/k");
        assert_eq!(merge(of(None, &dirs, &[]), used("/other")).values["log.dirs"], "/k");
        assert!(merge(of(None, &dirs, &[]), |_| true).remarks[0].contains("data, too"));
        let two = || of(kafkas(&[("log.dirs", "/file")]), &[("log.dir", "/old")], &[]);
        let dirs = |folder| merge(two(), used(folder)).values["log.dirs"].clone();
        assert_eq!([dirs(""), dirs("/file"), dirs("/old")], ["/file", "/file", "/old"]);
        let stray = merge(of(None, &[("data.dir", "/x")], &[]), none);
        assert_eq!(stray.values.get("data.dir"), None, "KAFKA_DATA_DIR is no config of Kafka's");
    }

    #[test]
    fn an_images_defaults_yield() {
        let defaults = [
            ("listeners", "PLAINTEXT://:9092"),
            ("advertised.listeners", "PLAINTEXT://localhost:9092"),
            ("log.dirs", "/image"),
        ];
        let with = |variables: &[(&str, &str)], own: &[(&str, &str)], folder: &'static str| {
            let sources = Sources { defaults: values(&defaults), ..of(None, variables, own) };
            let merged = merge(sources, used(folder));
            let of = |key: &str| merged.values.get(key).cloned().unwrap_or_default();
            [of("advertised.listeners"), of("log.dirs"), of("data.dir")]
        };
        let told = "PLAINTEXT://localhost:9092";
        assert_eq!(with(&[], &[], ""), [told, "/image", "/image"]);
        assert_eq!(with(&[("listeners", "A://:1")], &[], ""), ["", "/image", "/image"]);
        assert_eq!(with(&[], &[("listeners", "127.0.0.1:1")], ""), ["", "/image", "/image"]);
        for same in ["PLAINTEXT://0.0.0.0:9092", "0.0.0.0:9092", "PLAINTEXT://:9092"] {
            assert_eq!(with(&[("listeners", same)], &[], "")[0], told, "{same}");
        }
        assert_eq!(with(&[("advertised.listeners", "A://h:1")], &[], "")[0], "A://h:1");
        assert_eq!(with(&[("log.dirs", "/k")], &[], ""), [told, "/k", "/k"]);
        assert_eq!(with(&[("log.dirs", "/k")], &[], "/image"), [told, "/image", "/image"]);
        assert_eq!(with(&[], &[("data.dir", "/d")], ""), [told, "", "/d"]);
        assert_eq!(with(&[], &[("data.dir", "/d")], "/image"), [told, "/image", "/d"]);
    }
}
