//! What one sender can take of the HTTP port, and that probes and other senders are served meanwhile, also at its address.

use crate::http::{TABLES, ask_plainly, basic, exchange, metric, user};
use lipno_broker::limits::{
    self, HTTP_ANSWER_BYTES_MAX, HTTP_HEAD_BYTES_MAX, HTTP_JOBS_MAX, HTTP_PARAMETERS_MAX,
};
use lipno_broker::open_files;
use lipno_tests::client::Client;
use lipno_tests::harness::wait::now;
use lipno_tests::secure::{Acl, On, Op, Secured};
use lipno_tests::wait::until;
use rustix::fs::{CWD, FileType, Mode};

pub const WITH_LAKE: [&str; 2] = ["lake.mode=copy", "lake.pause.free.percent=0"];

/// The HTTP connection slots of a broker that this process starts. The process gets the same limit on files, which a flood needs.
fn slots() -> usize {
    open_files::raise_files_max();
    limits::http_connections()
}

fn refused(s: &Secured, limit: &str) -> usize {
    metric(s, &format!("lipno_http_refused_total{{limit=\"{limit}\"}}")) as usize
}

/// A whole request without a body.
fn request(path: &str, login: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: {login}\r\n\r\n")
}

/// So many connections, which send `text` and read nothing.
fn flood(s: &Secured, count: usize, text: &str) -> Vec<Client> {
    let one = |_| {
        let mut client = Client::connect(s.http);
        client.send(text.as_bytes());
        client
    };
    (0..count).map(one).collect()
}

/// Waits for the answer to begin, and leaves all of it unread.
pub fn status(client: &Client) -> u16 {
    let mut start = [0; 12];
    until("a status", || match client.stream.peek(&mut start).unwrap() {
        0 => panic!("the connection ended without an answer"),
        seen => seen == start.len(),
    });
    str::from_utf8(&start[9..]).unwrap().parse().unwrap()
}

/// Makes a user with all rights on the prefix `shop-`, and the table of `shop-1`. Gives the login and the table's metadata file.
pub fn shop(s: &Secured) -> (String, String) {
    let (login, mut admin) = (user(s, "shop"), s.user("admin"));
    let all = [On::Topic("shop-"), On::Group("shop-")].map(|on| Acl::allow("shop", Op::All, on).prefixed());
    admin.create_acls(&all).unwrap();
    admin.create_topic("shop-1", 1, &[]).unwrap();
    admin.write_one("shop-1", b"{\"a\":1}").unwrap();
    let load = || ask_plainly(s, &format!("GET {TABLES}/shop_1"), &login);
    until("the table's first row", || load().body.contains("\"total-records\":\"1\""));
    let file = load().json()["metadata-location"].as_str().unwrap().replace("file://", "");
    (login, file)
}

/// Makes /metrics larger by 800 KiB for each group: each series has the group's name, in which every byte is escaped.
pub fn long_series(admin: &mut Client, groups: usize) {
    admin.create_topic("wide", 100, &[("lake.mode", "off")]).unwrap();
    let offsets = vec![("wide".to_string(), Vec::from_iter((0..100).map(|partition| (partition, 0))))];
    for n in 0..groups {
        let group = format!("{n:\"<4096}");
        until("a commit", || admin.commit(&group, None, &offsets).is_ok());
    }
}

#[test]
fn jobs_and_requests_that_wait_take_only_their_senders_share() {
    let (slots, s) = (slots(), Secured::start(&WITH_LAKE));
    let ((shop, metadata), admin) = (shop(&s), user(&s, "admin"));
    // Whoever opens a pipe without a writer waits for ever, as for a store that is away.
    rustix::fs::mknodat(CWD, s.path("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    std::fs::rename(s.path("pipe"), metadata).unwrap();

    let verify = "/lake/v1/topics/shop-1/verify";
    let jobs = flood(&s, HTTP_JOBS_MAX / 2 + 4, &request(verify, &shop));
    let waiting = jobs.iter().filter(|client| status(client) == 200).count();
    assert_eq!((waiting, refused(&s, "jobs")), (HTTP_JOBS_MAX / 2, 4));
    let others = flood(&s, 1, &request(verify, &admin));
    assert_eq!(status(&others[0]), 200);

    let _loads = flood(&s, slots, &request(&format!("{TABLES}/shop_1"), &shop));
    until("half of the places are taken", || refused(&s, "requests") >= waiting + slots - slots * 3 / 8);
    let again = ask_plainly(&s, &format!("GET {TABLES}"), &shop);
    assert!(again.status == 503 && again.head.contains("retry-after: 1"), "{again:?}");
    for (path, login) in [("/healthz", ""), ("/readyz", &shop), ("/v1/config", &shop), (TABLES, &admin)] {
        assert_eq!(ask_plainly(&s, &format!("GET {path}"), login).status, 200, "{path}");
    }
}

#[test]
fn probes_are_served_behind_floods_of_slow_clients_from_their_own_address() {
    let (slots, s) = (slots(), Secured::start(&[]));
    let bi = user(&s, "bi");
    assert_eq!(ask_plainly(&s, "GET /v1/config", &bi).status, 200);
    for (kind, text) in [
        ("silent", String::new()),
        ("half a head", "GET /healthz HTTP/1.1\r\nx: ".into()),
        ("half a body", "POST /v1/config HTTP/1.1\r\ncontent-length: 99999\r\n\r\nx".into()),
        ("not reading", request("/v1/config", "").repeat(100)),
        ("guessing", request("/v1/config", &basic("bi", "a guess"))),
    ] {
        let (_flood, began) = (flood(&s, 3 * slots, &text), now());
        assert_eq!(ask_plainly(&s, "GET /healthz", "").status, 200);
        println!("/healthz behind {} connections, {kind}: {:.2?}", 3 * slots, began.elapsed());
        assert_eq!(ask_plainly(&s, "GET /v1/config", &bi).status, 200);
    }
    assert!(refused(&s, "connections") > 0);
}

#[test]
fn answers_are_bounded_and_those_that_are_not_read_take_only_their_senders_share() {
    let s = Secured::start(&["audit.enable=false"]);
    let (admin, bi) = (user(&s, "admin"), user(&s, "bi"));
    s.admin().create_acls(&[Acl::allow("bi", Op::Describe, On::Cluster)]).unwrap();
    long_series(&mut s.admin(), 82);
    let unread = flood(&s, 1, &request("/metrics", &bi));
    assert_eq!((status(&unread[0]), ask_plainly(&s, "GET /metrics", &bi).status), (200, 503));
    let page = ask_plainly(&s, "GET /metrics", &admin).body;
    assert!(
        page.len() <= HTTP_ANSWER_BYTES_MAX && page.ends_with("because the page is full.\n"),
        "{}",
        page.len()
    );
    assert!(page.contains("lipno_http_refused_total{limit=\"answers\"} 1\n"));
    drop(unread);
    until("the share is free again", || status(&flood(&s, 1, &request("/metrics", &bi))[0]) == 200);
}

#[test]
fn requests_are_served_at_each_limit_and_refused_above_it() {
    let s = Secured::start(&WITH_LAKE);
    let (shop, _) = shop(&s);
    let ask = |request: &str, login: &str, body: &str| {
        exchange(&mut Client::connect(s.http), request, login, body).unwrap().status
    };
    let besides = "/healthzhostlocalhostcontent-length0authorization".len();
    let heads = [0, 1].map(|more| ask("GET /healthz", &"x".repeat(HTTP_HEAD_BYTES_MAX - besides + more), ""));
    let queries = [0, 1]
        .map(|more| ask(&format!("GET /v1/config?a{}", "&a".repeat(HTTP_PARAMETERS_MAX - 1 + more)), "", ""));
    let report = format!("POST {TABLES}/shop_1/metrics");
    let bodies = [0, 1].map(|more| ask(&report, &shop, &"x".repeat(limits::HTTP_BODY_BYTES_MAX + more)));
    assert_eq!((heads, queries, bodies), ([200, 431], [200, 400], [204, 413]));
    assert_eq!(refused(&s, "size"), 3);
}
