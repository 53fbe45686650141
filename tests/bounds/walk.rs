//! Walks the table of APIs with the worst requests that the limits allow, so a new API is in it by itself.
//!
//! Each is sent once by every kind of sender. The one that cost most is then sent from 30 connections that do not read.
//! Times are printed and not asserted.

use crate::rig::{MIB, Neighbours, Rig, Sender, batch_of, first_batch};
use crate::worst::{KNOWN, Names, PARTITIONS, Shape, shapes};
use lipno_broker::limits::ANSWER_BYTES_MAX;
use lipno_tests::client::requests;
use protocol::api::{self, SERVED};
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::{Str, Uuid};
use std::time::Duration;

const EVERYBODY: &[Sender] = &[Sender::Stranger, Sender::Nobody, Sender::Shop, Sender::Admin];
/// Below this, the processor time of a request says more about the machine than about the request.
const MEASURABLE: Duration = Duration::from_millis(100);

/// Makes what `Names::Same` and `Names::Different` name, with much to tell of it. Returns the id of `shop-0`.
fn furnish(rig: &Rig) -> Uuid {
    let mut admin = rig.broker.admin();
    for n in 0..KNOWN {
        let name = format!("shop-{n}");
        admin.ensure_topic(&name, if n == 0 { PARTITIONS } else { 1 }, &[], &[]).unwrap();
        let mut commit = requests::commit(&name, &name, 0);
        commit.topics[0].partitions[0].committed_metadata = Some("m".repeat(4096).into());
        assert_eq!(admin.ask(&commit).unwrap().topics[0].partitions[0].error_code, 0);
        let id = Some(Str::from(name));
        let init = InitProducerIdRequest {
            transactional_id: id,
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        admin.ask(&init).unwrap();
    }
    if admin.read_all("shop-0").is_ok_and(|values| values.is_empty()) {
        admin
            .produce_all("shop-0", (1_000..1_300).map(|producer| (0, first_batch(producer))).collect())
            .unwrap();
        admin.produce_all("shop-0", (0..PARTITIONS).map(|p| (p, batch_of(600_000))).collect()).unwrap();
    }
    admin.metadata(Some(&["shop-0"])).unwrap().topics[0].topic_id
}

/// What one request cost.
#[derive(Clone, Copy, Default)]
struct Cost {
    request: usize,
    /// `None` if the connection was closed.
    answer: Option<usize>,
    memory: usize,
    cpu: Duration,
}

fn once(rig: &Rig, sender: Sender, frame: &[u8]) -> Cost {
    let (mut client, before) = (rig.connect(sender), rig.cpu());
    let (answer, memory) = rig.growth(|| {
        client.send(frame);
        client.read_frame().map(|answer| answer.len())
    });
    Cost { request: frame.len(), answer, memory, cpu: rig.cpu().saturating_sub(before) }
}

/// Processor time of a request over that of one with a quarter of its items; 0 if it is too short to tell. Both are sent anew,
/// because the first request may have deleted or made what it names. The least of up to four times counts, since the lake works
/// meanwhile.
fn growth(rig: &Rig, sender: Sender, frames: [&[u8]; 2]) -> f64 {
    let (mut whole, mut quarter) = (Duration::MAX, Duration::MAX);
    for _ in 0..4 {
        let [a, b] = frames.map(|frame| once(rig, sender, frame).cpu);
        (whole, quarter) = (whole.min(a), quarter.min(b));
        if whole < 5 * quarter {
            break;
        }
    }
    if whole > MEASURABLE { whole.div_duration_f64(quarter) } else { 0.0 }
}

/// The largest value that was seen, and where.
#[derive(Default)]
struct Most(f64, String);

impl Most {
    fn see(&mut self, value: f64, at: impl FnOnce() -> String) {
        if value > self.0 {
            *self = Most(value, at());
        }
    }
}

#[derive(Default)]
struct Figures {
    requests: usize,
    floods: usize,
    mib: Most,
    /// Memory beside the answer, over the request; of requests of 1 MiB and more.
    times_its_size: Most,
    cpu_seconds: Most,
    /// Processor time over that of a request with a quarter of the items.
    cpu_growth: Most,
    flood_mib: Most,
    neighbour_seconds: Most,
    neighbour_p99s: Vec<Duration>,
}

struct Walk<'a> {
    rig: &'a Rig,
    neighbours: Neighbours,
    /// Requests have one in so many of the items that the limits allow.
    part: usize,
    figures: Figures,
}

impl Walk<'_> {
    fn measure(&mut self, id: Uuid, shape: &Shape, sender: Sender, frame: &[u8]) -> Cost {
        let (cost, f, at) =
            (once(self.rig, sender, frame), &mut self.figures, || format!("{shape} of {sender:?}"));
        assert!(
            cost.memory <= 20 * cost.request + ANSWER_BYTES_MAX,
            "{}: {} bytes took {}",
            at(),
            cost.request,
            cost.memory
        );
        f.requests += 1;
        f.mib.see(cost.memory as f64 / MIB as f64, at);
        f.cpu_seconds.see(cost.cpu.as_secs_f64(), at);
        if cost.request >= MIB {
            f.times_its_size
                .see(cost.memory.saturating_sub(cost.answer.unwrap_or(0)) as f64 / cost.request as f64, at);
        }
        if self.part == 1 && cost.cpu > MEASURABLE {
            f.cpu_growth.see(growth(self.rig, sender, [frame, &shape.frame(id, 4)]), at);
        }
        cost
    }

    fn flood(&mut self, id: Uuid, shape: &Shape, sender: Sender) {
        let (frame, time) =
            (shape.frame(id, self.part), Duration::from_millis(if self.part == 1 { 200 } else { 20 }));
        let (all, memory) = self.rig.growth(|| {
            let all = self.rig.flood(sender, &frame, time);
            self.rig.let_work(5 * time);
            self.neighbours.are_served(2);
            all
        });
        drop(all);
        self.rig.let_work(50 * time);
        self.figures.floods += 1;
        self.figures.flood_mib.see(memory as f64 / MIB as f64, || format!("{shape} of {sender:?}"));
    }

    /// `is_flooded` says of a version and a sender whether they flood.
    fn api(&mut self, key: i16, senders: &[Sender], is_flooded: impl Fn(i16, Sender) -> bool) {
        let (id, api) = (furnish(self.rig), api::served(key).unwrap());
        let mut dearest: Vec<(Shape, Sender, usize)> = Vec::new();
        let mut answered = 0;
        for shape in shapes(api) {
            let frame = shape.frame(id, self.part);
            for &sender in senders {
                let cost = self.measure(id, &shape, sender, &frame);
                answered += usize::from(cost.answer.is_some() && shape.names == Names::Longest);
                let dear = cost.request + cost.answer.unwrap_or(0) + cost.memory;
                match dearest.iter_mut().find(|(s, by, _)| (s.version, *by) == (shape.version, sender)) {
                    Some(known) if known.2 < dear => *known = (shape.clone(), sender, dear),
                    Some(_) => {}
                    None => dearest.push((shape.clone(), sender, dear)),
                }
            }
        }
        assert!(
            answered > 0,
            "{}: no request was answered, so the walk does not reach its handler",
            api.name
        );
        for (shape, sender, _) in
            dearest.iter().filter(|(shape, sender, _)| is_flooded(shape.version, *sender))
        {
            self.flood(id, shape, *sender);
        }
        let (p99, longest) = self.neighbours.waits();
        self.figures.neighbour_p99s.push(p99);
        self.figures.neighbour_seconds.see(longest.as_secs_f64(), || api.name.into());
        println!("{}: the neighbours waited {p99:?} at the p99, and {longest:?} at most", api.name);
    }
}

/// `LIPNO_BOUNDS_APIS=3,32` walks only those.
fn walk(rig: &Rig, keys: &[i16], part: usize, each: impl Fn(&mut Walk<'_>, i16)) {
    let only: Option<Vec<i16>> = std::env::var("LIPNO_BOUNDS_APIS")
        .ok()
        .map(|all| all.split(',').map(|key| key.parse().unwrap()).collect());
    furnish(rig);
    let mut walk = Walk { rig, neighbours: rig.neighbours(), part, figures: Figures::default() };
    walk.neighbours.are_served(200);
    let (before, (calm, _)) = (rig.memory(), walk.neighbours.waits());
    keys.iter()
        .filter(|key| only.as_ref().is_none_or(|only| only.contains(key)))
        .for_each(|key| each(&mut walk, *key));
    rig.gives_back(before);
    let mut f = walk.figures;
    f.neighbour_p99s.sort_unstable();
    println!(
        "{} requests and {} floods; {} MiB before, {} MiB after",
        f.requests,
        f.floods,
        before / MIB,
        rig.memory() / MIB
    );
    println!(
        "the neighbours' p99: {calm:?} when calm, {:?} for the median API",
        f.neighbour_p99s.get(f.neighbour_p99s.len() / 2)
    );
    for (what, Most(value, at)) in [
        ("MiB for one request", f.mib),
        ("memory beside the answer, over the request", f.times_its_size),
        ("processor seconds for one request", f.cpu_seconds),
        ("processor time for four times the items", f.cpu_growth),
        ("MiB for 30 connections", f.flood_mib),
        ("seconds that a neighbour waited", f.neighbour_seconds),
    ] {
        println!("most {what}: {value:.2} ({at})");
    }
}

#[test]
fn every_api_with_a_tenth_of_the_items() {
    walk(&Rig::capped(&[]), SERVED, 10, |walk, key| {
        // One who has rights on a prefix gets furthest, unless the API is for those with rights on the cluster.
        let needs = rules::security::apis::needs(key).unwrap();
        let is_of_cluster = needs.iter().all(|(_, kind)| *kind == lipno_broker::security::Kind::Cluster);
        let (sender, newest) =
            (if is_of_cluster { Sender::Admin } else { Sender::Shop }, api::served(key).unwrap().max);
        walk.api(key, &[Sender::Nobody, sender], |version, by| (version, by) == (newest, sender));
    });
}

#[test]
#[ignore = "some 15 minutes"]
fn every_api_from_every_sender() {
    walk(&Rig::capped(&[]), SERVED, 1, |walk, key| walk.api(key, EVERYBODY, |_, _| true));
}

#[test]
#[ignore = "a minute"]
fn fetches_of_default_segments_without_a_cap() {
    walk(&Rig::uncapped(), &[1], 1, |walk, key| walk.api(key, EVERYBODY, |_, _| true));
}
