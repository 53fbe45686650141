//! The port of a running broker has what the tables of routes and metrics say.

use crate::run::{self, Running};
use lipno_broker::config::BrokerConfig;
use lipno_broker::config::source::Values;
use lipno_broker::limits;
use lipno_broker::metrics::table::{self, ALL, Metric};
use lipno_broker::metrics::{Metrics, fetched_cold};
use reqwest::{Client, Method};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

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
    all.lake.merged_and_expired(1, 1);
    all.lake.sampled(1, 0);
    all.lake.failed("a test");
    all.lake.loaded_live(true, Duration::from_millis(1));
    all.lake.stored_live(1);
    all.lake.made_key(true);
    table::QUOTA_WAITS.counter(&["quota", "entity"]).increment(1);
    table::DEAD_LETTERS.counter(&["topic"]).increment(1);
    table::BALANCER_MOVES.counter(&["goal"]).increment(1);
    table::LOGINS.counter(&["listener", "result"]).increment(1);
    table::TLS_EXPIRY.gauge(&["listener"]).increment(1);
    table::TLS_RELOAD_FAILED.gauge(&["listener"]).increment(1);
    table::TLS_RELOADS.counter(&["listener"]).increment(1);
    table::TLS_HANDSHAKES_FAILED.counter(&["listener"]).increment(1);
    table::IMPORT_RECORDS.counter(&["import"]).increment(1);
    table::AUDIT_EVENTS.counter(&[]).increment(1);
    table::AUDIT_DROPPED.counter(&["place"]).increment(1);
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
    let own = super::routes().chain(super::console::documented()).map(|r| (r.method, r.path.to_string()));
    let all: Vec<(&str, String)> =
        own.chain(super::catalog_routes().map(|(m, path, ..)| (m, path))).collect();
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

#[tokio::test]
async fn half_sent_requests_keep_no_probe_out() {
    let dir = tempfile::tempdir().unwrap();
    let broker = start(dir.path()).await;
    for half in ["GET /healthz HTTP/1.1\r\nx: ", "POST /v1/config HTTP/1.1\r\ncontent-length: 99999\r\n\r\n"]
    {
        let mut slow = Vec::new();
        for _ in 0..limits::http_connections() {
            let mut client = TcpStream::connect(broker.http).await.unwrap();
            client.write_all(half.as_bytes()).await.unwrap();
            slow.push(client);
        }
        // They are never silent, so only giving way can let the probe in.
        let trickle = async {
            for _ in 0..1_200 {
                tokio::time::sleep(Duration::from_millis(50)).await;
                for client in &mut slow {
                    // One of them is closed for the probe.
                    drop(client.write_all(b"x").await);
                }
            }
        };
        tokio::select! {
            answer = reqwest::get(format!("http://{}/healthz", broker.http)) => assert_eq!(answer.unwrap().status(), 200),
            () = trickle => panic!("no answer behind {half:?}"),
        }
    }
    broker.stop().await;
}
