//! Walks the tables of HTTP routes with the worst requests that the limits allow, at a broker with 1 GiB of address space.
//!
//! A new route is in it by itself. With `--nocapture` it prints its figures; no time is asserted.

use crate::http::{ask_plainly, user};
use crate::http_shares::{WITH_LAKE, long_series, shop, status};
use lipno_broker::limits::{
    HTTP_ANSWER_BYTES_MAX, HTTP_BODY_BYTES_MAX, HTTP_HEAD_BYTES_MAX, HTTP_PARAMETERS_MAX, TOPIC_NAME_MAX,
};
use lipno_tests::client::Client;
use lipno_tests::harness::wait::{now, pause};
use lipno_tests::secure::{Secured, password_of};
use lipno_tests::wait::until;
use rustix::process::{Pid, Resource, Rlimit};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

const MIB: usize = 1 << 20;
const CONNECTIONS: usize = 30;
/// Of a head, for what every request has.
const FILL: usize = HTTP_HEAD_BYTES_MAX - 1_024;
/// hyper takes 100.
const HEADERS: usize = 96;
/// What the allocator and the audit log's repeats may keep.
const KEPT_BYTES_MAX: usize = 48 * MIB;
/// Parameters that the catalog reads; the other routes document theirs.
const OF_THE_CATALOG: &str = "`pageToken` `pageSize` `parent` `snapshots` `warehouse`";

/// What is made large; the rest of the request is ordinary.
#[derive(Default)]
struct Shape {
    name: &'static str,
    /// Stands for the names in the path. The first `from` of them are those of something that exists.
    names: Option<(usize, String)>,
    query: String,
    headers: String,
    body: Vec<u8>,
}

/// `count` items that fill a head, each made of its number and its filling.
fn filled(count: usize, item: impl Fn(usize, &str) -> String) -> String {
    let filling = "%01".repeat((FILL / count - 40) / 3);
    (0..count).map(|n| item(n, &filling)).collect()
}

/// The worst requests for a route with so many names in its path, and these parameters.
fn shapes(names: usize, takes: &str) -> Vec<Shape> {
    let known = Vec::from_iter(
        takes.split('`').skip(1).step_by(2).chain(OF_THE_CATALOG.split('`').skip(1).step_by(2)),
    );
    let long = |count: usize, sign: &str| format!("shop-{}", sign.repeat(FILL / count.max(1) / sign.len()));
    let named = |name, from, text| Shape { name, names: Some((from, text)), ..Shape::default() };
    let query =
        |name, query: String| Shape { name, query: query.trim_end_matches('&').into(), ..Shape::default() };
    let headers = |name, headers| Shape { name, headers, ..Shape::default() };
    let body =
        |name, headers: String, body: String| Shape { name, headers, body: body.into(), ..Shape::default() };
    let sized = |name, text: String| body(name, format!("content-length: {}\r\n", text.len()), text);
    let most = HTTP_PARAMETERS_MAX;
    let chunks = format!("100\r\n{}\r\n", "x".repeat(256)).repeat(HTTP_BODY_BYTES_MAX / 256) + "0\r\n\r\n";
    vec![
        query("ordinary", "partition=0&offset=0&group=shop-g&snapshot=1".into()),
        named("longest names", 0, long(names, "%01")),
        named("longest last name", names.saturating_sub(1), long(1, "%22")),
        named("unknown name", names.saturating_sub(1), format!("{:x<TOPIC_NAME_MAX$}", "shop-")),
        query("longest parameter", filled(1, |_, x| format!("{}=shop-{x}", known[0]))),
        query("parameters all the same", filled(most, |_, x| format!("{}=shop-{x}&", known[1]))),
        query(
            "parameters all different",
            filled(most, |n, x| format!("{}=shop-{n}{x}&", known[n % known.len()])),
        ),
        query("parameters all unknown", filled(most, |n, x| format!("p{n}={x}&"))),
        headers(
            "headers all the same",
            filled(HEADERS, |_, x| format!("if-none-match: {}\r\n", ",".repeat(x.len()))),
        ),
        headers("headers all different", filled(HEADERS, |n, x| format!("x-{n}: {x}\r\n"))),
        headers("longest origin", format!("origin: {}\r\n", "\"".repeat(FILL))),
        sized("most fields in a form", format!("{}grant_type=client_credentials", "a&".repeat(8_000))),
        sized("longest body", "x".repeat(HTTP_BODY_BYTES_MAX)),
        body("body in chunks", "transfer-encoding: chunked\r\n".into(), chunks),
    ]
}

/// Bodies that only the routes which take records look into.
fn shapes_of_records() -> Vec<Shape> {
    let shape = |name, query: String, content_type: &str, text: String| {
        let body = protocol::records::Codec::Gzip.compress(text.as_bytes()).unwrap();
        let headers = format!(
            "content-type: {content_type}\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n",
            body.len()
        );
        Shape { name, query, headers, body, ..Shape::default() }
    };
    let lines = "application/x-ndjson";
    let proxy = "application/vnd.kafka.json.v2+json";
    vec![
        shape("most records", String::new(), lines, "1\n".repeat(10_000)),
        shape(
            "most records with the longest key",
            format!("key={}", "k".repeat(FILL - 200)),
            lines,
            "1\n".repeat(10_000),
        ),
        shape(
            "most items",
            String::new(),
            proxy,
            format!("{{\"records\": [{}0]}}", "0,".repeat(MIB / 2 - 20)),
        ),
        shape(
            "deepest value",
            String::new(),
            proxy,
            format!("{{\"records\": [{{\"value\": {}", "[".repeat(MIB - 100)),
        ),
        shape("bomb", String::new(), lines, "\n".repeat(64 * MIB)),
    ]
}

fn request(method: &str, path: &str, shape: &Shape, login: &str) -> Vec<u8> {
    let mut seen = 0;
    let parts = path.split('/').map(|part| {
        seen += usize::from(part.starts_with('{'));
        match (part, &shape.names) {
            _ if !part.starts_with('{') => part,
            (_, Some((from, name))) if seen > *from => name,
            ("{namespace}", _) => "lipno",
            ("{node}", _) => "1",
            ("{partition}", _) => "0",
            ("{topic}", _) => "shop-1",
            _ => "shop_1",
        }
    });
    let (path, Shape { query, headers, .. }) = (Vec::from_iter(parts).join("/"), shape);
    let login = if login.is_empty() { String::new() } else { format!("authorization: {login}\r\n") };
    let head = format!(
        "{method} {path}?{query} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{login}{headers}\r\n"
    );
    [head.as_bytes(), &shape.body].concat()
}

/// Reads an answer and gives its size. Of lines about a job only the head is read, because jobs wait for an idle processor.
fn take_answer(client: Client) -> usize {
    let (mut reader, mut head) = (BufReader::new(client), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).unwrap() > 0, "{head}");
    }
    head.len() + if head.contains("chunked") { 0 } else { reader.read_to_end(&mut Vec::new()).unwrap() }
}

/// What the kernel says of the broker.
struct Watch(Pid);

impl Watch {
    fn path(&self, file: &str) -> String {
        format!("/proc/{}/{file}", self.0.as_raw_nonzero())
    }

    fn bytes(&self, key: &str) -> usize {
        let status = std::fs::read_to_string(self.path("status")).unwrap();
        let kib = status
            .lines()
            .find_map(|l| l.strip_prefix(key)?.strip_suffix("kB")?.trim().parse::<usize>().ok());
        kib.expect("the broker lives") << 10
    }

    /// By how much the resident memory was higher than before, at its peak during `work`.
    fn growth(&self, work: impl FnOnce()) -> usize {
        std::fs::write(self.path("clear_refs"), "5").unwrap();
        let before = self.bytes("VmRSS:");
        work();
        self.bytes("VmHWM:").saturating_sub(before)
    }

    /// Of the threads that serve HTTP.
    fn processor_time(&self) -> Duration {
        let of = |task: std::fs::DirEntry| {
            let read = |file| std::fs::read_to_string(task.path().join(file)).ok();
            read("comm").filter(|name| name.starts_with("http"))?;
            read("schedstat")?.split(' ').next()?.parse::<u64>().ok()
        };
        Duration::from_nanos(std::fs::read_dir(self.path("task")).unwrap().flatten().filter_map(of).sum())
    }
}

/// How long a small produce and a probe take, again and again until `is_done`.
fn neighbour(s: &Secured, mut is_done: impl FnMut(usize) -> bool) -> String {
    let (mut client, mut times) = (s.login("admin"), [Vec::new(), Vec::new()]);
    while times[0].is_empty() || !is_done(times[0].len()) {
        let began = now();
        client.write_one("neighbour", b"x").unwrap();
        let between = now();
        assert_eq!(ask_plainly(s, "GET /healthz", "").status, 200);
        times[0].push(between - began);
        times[1].push(between.elapsed());
        pause(Duration::from_millis(5));
    }
    let [produce, probe] = times.map(|mut all| {
        all.sort();
        format!("p99 {:.1?}, slowest {:.1?} of {}", all[all.len() * 99 / 100], all[all.len() - 1], all.len())
    });
    format!("produce {produce}; /healthz {probe}")
}

/// The largest of each figure, and the request that had it.
#[derive(Default)]
struct Figures(BTreeMap<&'static str, (usize, String)>);

impl Figures {
    fn note(&mut self, figure: &'static str, value: usize, what: &str) {
        let worst = self.0.entry(figure).or_default();
        if value >= worst.0 {
            *worst = (value, what.into());
        }
    }
}

fn walk(s: &Secured, watch: &Watch, logins: &[(&str, String)]) -> (Figures, BTreeMap<u16, usize>) {
    let (mut figures, mut statuses) = (Figures::default(), BTreeMap::new());
    let sent = |bytes: &[u8]| {
        let mut client = Client::connect(s.http);
        client.send(bytes);
        client
    };
    for (method, path, takes) in lipno::http::every_route() {
        let mut shapes = shapes(path.matches('{').count(), takes);
        if path.starts_with("/topics/") {
            shapes.extend(shapes_of_records());
        }
        for (who, login) in logins {
            let requests = Vec::from_iter(shapes.iter().map(|shape| request(method, &path, shape, login)));
            for (shape, bytes) in shapes.iter().zip(&requests) {
                let (what, time) =
                    (format!("{method} {path}, {}, {who}", shape.name), watch.processor_time());
                let growth = watch.growth(|| {
                    let client = sent(bytes);
                    let (status, size) = (status(&client), take_answer(client));
                    assert!(![414, 431, 500].contains(&status), "{what}: {status}");
                    assert!(
                        size <= HTTP_ANSWER_BYTES_MAX && (status < 400 || size < 8_192),
                        "{what}: {size} bytes"
                    );
                    *statuses.entry(status).or_default() += 1;
                    figures.note("KiB of an answer", size >> 10, &what);
                });
                assert!(growth <= 20 * bytes.len() + HTTP_ANSWER_BYTES_MAX, "{what}: {growth} bytes");
                figures.note("KiB of memory for one request", growth >> 10, &what);
                let time = watch.processor_time().saturating_sub(time);
                figures.note("microseconds of CPU for one request", time.as_micros() as usize, &what);
            }
            // Each shape once, and the rest for the one with the largest answer.
            let growth = watch.growth(|| {
                let all = requests.iter().chain(std::iter::repeat(&requests[0])).take(CONNECTIONS);
                for client in &Vec::from_iter(all.map(|bytes| sent(bytes))) {
                    *statuses.entry(status(client)).or_default() += 1;
                }
            });
            let what = format!("{method} {path}, {who}");
            figures.note("KiB of memory for 30 that are not read", growth >> 10, &what);
            figures.note("KiB resident at the peak", watch.bytes("VmHWM:") >> 10, &what);
        }
    }
    (figures, statuses)
}

#[test]
fn no_request_with_few_rights_takes_the_broker_down() {
    walk_as(|who| ["no login", "a prefix"].contains(&who));
}

#[test]
#[ignore = "a minute or two"]
fn no_request_of_anybody_takes_the_broker_down() {
    walk_as(|_| true);
}

fn walk_as(is_chosen: impl Fn(&str) -> bool) {
    let sets = ["http.login.required=true", "queued.max.request.bytes=268435456", "num.network.threads=2"];
    let mut s = Secured::planned(&[&sets[..], &WITH_LAKE].concat());
    s.spec = s.spec.clone().env(lipno::allocator::OPTIONS_VARIABLE, lipno::allocator::FOR_LIMITED_BROKER);
    s.run().unwrap();
    let (watch, gib) = (Watch(s.process().pid()), Some(1 << 30));
    rustix::process::prlimit(Some(watch.0), Resource::As, Rlimit { current: gib, maximum: gib }).unwrap();
    let (shop, _) = shop(&s);
    long_series(&mut s.admin(), 2);
    s.admin().create_topic("neighbour", 1, &[("lake.mode", "off")]).unwrap();
    let admin = crate::http::basic("admin", &password_of("admin"));
    let mut logins = vec![
        ("no login", String::new()),
        ("no rights", user(&s, "nobody")),
        ("a prefix", shop),
        ("all rights", admin),
    ];
    logins.retain(|(who, _)| is_chosen(who));

    let (alone, before) = (neighbour(&s, |count| count == 100), watch.bytes("RssAnon:"));
    let (began, time) = (now(), watch.processor_time());
    let ((figures, statuses), beside) = std::thread::scope(|scope| {
        // The neighbour also ends if the walk fails.
        let ((walking, is_walking), s) = (mpsc::sync_channel::<()>(0), &s);
        let beside =
            scope.spawn(move || neighbour(s, |_| is_walking.try_recv() == Err(TryRecvError::Disconnected)));
        let walked = walk(s, &watch, &logins);
        drop(walking);
        (walked, beside.join().unwrap())
    });
    let requests: usize = statuses.values().sum();
    let time = watch.processor_time().saturating_sub(time);
    println!(
        "{requests} requests in {:.1?}, with {time:.1?} of CPU; by status: {statuses:?}",
        began.elapsed()
    );
    figures.0.iter().for_each(|(figure, (value, what))| println!("most {figure}: {value} ({what})"));
    println!("the neighbour alone: {alone}\nthe neighbour meanwhile: {beside}");
    assert!(
        [200, 204, 400, 401, 403, 404].iter().all(|status| statuses.contains_key(status)),
        "{statuses:?}"
    );
    until("the memory is given back", || watch.bytes("RssAnon:") <= before + KEPT_BYTES_MAX);
    println!("KiB of anonymous memory: {} before, {} after", before >> 10, watch.bytes("RssAnon:") >> 10);
}
