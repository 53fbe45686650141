//! The port of a running broker has what the tables of routes and metrics say.

use crate::config::BrokerConfig;
use crate::config::source::Values;
use crate::metrics::table::{ALL, Metric};
use crate::metrics::{Metrics, fetched_cold};
use crate::run::{self, Running};
use reqwest::{Client, Method};
use std::collections::BTreeSet;
use std::time::Duration;

async fn start(dir: &std::path::Path) -> Running {
    let values = [
        ("data.dir", dir.to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("http.listeners", "127.0.0.1:0"),
    ];
    let values: Values = values.map(|(k, v)| (k.to_string(), v.to_string())).into();
    run::start(BrokerConfig::from_values(values).unwrap()).await.unwrap()
}

/// Calls everything that counts something now and then.
fn count_everything(topic: &str) {
    let all = Metrics::new();
    fetched_cold();
    all.lake.committed(topic, 1, 1, Duration::from_millis(1));
    all.lake.swept(1, 1);
    all.lake.tidied(1, 1);
    all.lake.sampled(1, 0);
    all.lake.failed("a test");
}

/// The names of a line's labels.
fn labels(line: &str) -> Vec<&str> {
    let inside =
        line.split_once('{').and_then(|(_, rest)| rest.rsplit_once('}')).map_or("", |(inside, _)| inside);
    let names = inside.split(',').filter_map(|pair| pair.split_once('=')).map(|(name, _)| name);
    names.filter(|name| *name != "le").collect()
}

fn metric_of(line: &str) -> &'static Metric {
    let series = line.split(['{', ' ']).next().unwrap();
    let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| series.strip_suffix(end));
    let names = [Some(series), of_histogram];
    ALL.iter()
        .find(|m| names.contains(&Some(m.name)))
        .unwrap_or_else(|| panic!("{series} is not in the table"))
}

#[tokio::test]
async fn metrics_are_those_of_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let broker = start(dir.path()).await;
    broker.broker.metrics.answered(0, Duration::from_millis(1));
    count_everything("t");
    let page = Client::new().get(format!("http://{}/metrics", broker.http)).send().await.unwrap();
    let page = page.text().await.unwrap();
    let shown: BTreeSet<&str> = page.lines().filter_map(|l| l.strip_prefix("# TYPE ")).collect();
    let known: Vec<String> = ALL.iter().map(|m| format!("{} {}", m.name, m.kind.word())).collect();
    assert_eq!(shown, known.iter().map(String::as_str).collect(), "/metrics and the table differ");
    for line in page.lines().filter(|l| !l.is_empty() && !l.starts_with('#')) {
        assert_eq!(labels(line), metric_of(line).labels, "{line}");
    }
    broker.stop().await;
}

#[tokio::test]
async fn every_route_of_the_tables_is_served() {
    let dir = tempfile::tempdir().unwrap();
    let broker = start(dir.path()).await;
    let own = super::routes().map(|r| (r.method, r.path.to_string()));
    let all: Vec<(&str, String)> = own.chain(super::catalog_routes().map(|(m, path, _)| (m, path))).collect();
    assert!(all.len() > 20, "{all:?}");
    for (method, path) in all {
        let url = format!("http://{}{}", broker.http, path.replace(['{', '}'], ""));
        let answer =
            Client::new().request(Method::from_bytes(method.as_bytes()).unwrap(), url).send().await.unwrap();
        let status = answer.status().as_u16();
        let text = answer.text().await.unwrap();
        // A path without a route has an empty answer, a name that does not exist has one that says so.
        let is_route = status != 405 && (status != 404 || method == "HEAD" || !text.is_empty());
        assert!(is_route && !text.contains("has no path"), "{method} {path}: {status} {text}");
    }
    broker.stop().await;
}
