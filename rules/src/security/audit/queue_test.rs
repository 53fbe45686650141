//! What floods of each kind cost their sender, and that they cost nobody else anything.

use super::queue::{BRIEF_FOLD_MS, CHANGES_BYTES_USUAL, COUNT_FOLD_MS, FOLD_MS, FOLDS_BYTES_MAX, bytes_max};
use super::share::{ANONYMOUS, Lane};
use super::*;
use crate::clock::Now;

const FILE: usize = 1 << 20;
const HERE: Option<IpAddr> = Some(IpAddr::V4(core::net::Ipv4Addr::LOCALHOST));

fn push(q: &mut Queue, ms: i64, e: Event<'_>) -> Fate {
    q.push(Now { mono_ms: ms, wall_ms: 1_000_000 + ms }, &Kept::of(&e).into())
}

fn read(resource: &str) -> Event<'_> {
    Event { weight: Weight::Use, principal: "User:a", address: HERE, resource, ..Event::default() }
}

fn usual(kind: Kind, outcome: Outcome) -> Event<'static> {
    Event { kind, outcome, weight: Weight::Usual, ..read("payments") }
}

fn events(rows: &[Row]) -> u64 {
    rows.iter().map(|r| r.count).sum()
}

fn bytes(rows: &[Row]) -> usize {
    rows.iter().map(|r| r.what.bytes()).sum()
}

/// Every kind of event that is only counted beyond its share.
fn floods() -> [Event<'static>; 7] {
    [
        usual(Kind::Access, Outcome::Denied),
        usual(Kind::Access, Outcome::WouldDeny),
        usual(Kind::Change, Outcome::Failed),
        usual(Kind::Change, Outcome::Allowed),
        usual(Kind::Change, Outcome::Unknown),
        usual(Kind::Login, Outcome::Allowed),
        usual(Kind::Login, Outcome::Failed),
    ]
}

#[test]
fn the_first_event_is_a_row_at_once_and_its_repeats_are_one_later() {
    let counts = |rows: Vec<Row>| Vec::from_iter(rows.iter().map(|r| (r.wall_ms - 1_000_000, r.count)));
    for e in [read("t"), usual(Kind::Change, Outcome::Failed)] {
        let mut q = Queue::new(FILE as u64);
        assert_eq!([0, 5, 9].map(|ms| push(&mut q, ms, e)), [Fate::Kept; 3]);
        push(&mut q, 10, read("u"));
        assert_eq!(counts(q.take(FOLD_MS - 1)), [(0, 1), (10, 1)]);
        assert_eq!((q.due_ms(), q.has_rows()), (Some(FOLD_MS), false));
        assert_eq!(counts(q.take(FOLD_MS + 10)), [(9, 2)]);
        assert_eq!(q.due_ms(), None, "an idle writer sleeps");
        push(&mut q, FOLD_MS + 11, e);
        assert!(q.has_rows());
    }
}

#[test]
fn a_day_of_any_flood_takes_about_one_file_and_only_its_senders_detail() {
    for flood in floods() {
        let (mut q, mut rows) = (Queue::new(FILE as u64), Vec::new());
        for ms in (0..86_400_000).step_by(5_000) {
            push(&mut q, ms, Event { resource: &format!("{ms}{}", "\u{1}".repeat(300)), ..flood });
            rows.extend(q.take(ms));
        }
        let end_ms = 86_400_000;
        let other = Event { principal: "User:b", address: "10.0.0.1".parse().ok(), ..flood };
        assert_eq!([other, read("payments")].map(|e| push(&mut q, end_ms, e)), [Fate::Kept; 2], "{flood:?}");
        rows.extend(q.take_all());
        assert_eq!(events(&rows), 17_280 + 2);
        let (counts, named): (Vec<Row>, Vec<Row>) =
            rows.into_iter().partition(|r| r.what.kind == Kind::Dropped);
        assert!((FILE / 2..FILE * 4 / 5).contains(&bytes(&named)), "{flood:?}: {}", bytes(&named));
        assert!((1..=2 * end_ms / COUNT_FOLD_MS).contains(&(counts.len() as i64)), "{flood:?}");
        let is_guess = (flood.kind, flood.outcome) == (Kind::Login, Outcome::Failed);
        for e in counts.iter().map(|r| r.what.event()) {
            let sender = if is_guess { ("", HERE) } else { ("User:a", None) };
            assert_eq!(((e.principal, e.address), e.outcome), (sender, flood.outcome));
        }
    }
}

#[test]
fn strangers_spend_neither_a_users_share_nor_more_than_two_shares_together() {
    let mut q = Queue::new(FILE as u64);
    let mut rows = Vec::new();
    for n in 0..20_000_u32 {
        let guess = usual(Kind::Login, Outcome::Failed);
        push(&mut q, 0, Event { address: Some(IpAddr::V4(n.into())), ..guess });
        rows.extend(q.take(0));
    }
    assert_eq!(push(&mut q, 0, usual(Kind::Login, Outcome::Allowed)), Fate::Kept);
    rows.extend(q.take_all());
    assert!(events(&rows) == 20_001 && bytes(&rows) < FILE + 4_096, "{}", bytes(&rows));
}

#[test]
fn anonymous_clients_have_a_share_for_each_network() {
    let mut q = Queue::new(FILE as u64);
    let from = |address: &str| Event {
        principal: ANONYMOUS,
        address: address.parse().ok(),
        ..usual(Kind::Access, Outcome::WouldDeny)
    };
    let fates = Vec::from_iter((0..2_000).map(|n| push(&mut q, 0, from(&format!("2001:db8::{n:x}")))));
    assert_eq!(fates.last(), Some(&Fate::Dropped(Lack::Share)));
    assert_eq!(push(&mut q, 0, from("2001:db8:0:1::1")), Fate::Kept);
}

#[test]
fn uses_beyond_the_share_still_name_principal_and_topic() {
    let (mut q, mut rows) = (Queue::new(FILE as u64), Vec::new());
    let topics = Vec::from_iter((0..1_000).map(|n| format!("t{n}")));
    for ms in (0..20).map(|round| round * FOLD_MS) {
        for topic in &topics {
            assert!(matches!(push(&mut q, ms, read(topic)), Fate::Kept | Fate::Shortened));
        }
        rows.extend(q.take(ms + FOLD_MS));
    }
    assert_eq!(push(&mut q, 20 * FOLD_MS, read("payments, a name longer than the others")), Fate::Shortened);
    assert!(q.take(20 * FOLD_MS).iter().any(|r| r.what.event().resource.starts_with("payments")));
    rows.extend(q.take(20 * FOLD_MS + BRIEF_FOLD_MS));
    assert!(bytes(&rows) < FILE * 5 / 4, "{}", bytes(&rows));
    for topic in &topics {
        let of_topic = rows.iter().filter(|r| r.what.event().resource == topic);
        assert_eq!(
            of_topic.filter(|r| r.what.event().principal == "User:a").map(|r| r.count).sum::<u64>(),
            20
        );
    }
}

#[test]
fn a_use_without_a_row_is_refused_and_one_sender_does_not_fill_the_queue() {
    let mut q = Queue::new(u64::MAX);
    let long = "x".repeat(1_000);
    let mut fill = |principal: &str| {
        let fates = (0..).map(|n| push(&mut q, 0, Event { principal, ..read(&format!("{n}{long}")) }));
        fates.take_while(|fate| *fate != Fate::Refused).count() as u64
    };
    let served = ["User:a", "User:b", "User:c", "User:d", "User:e", "User:f"].map(&mut fill);
    assert!(served[0] > 1_000 && served[3] == served[0] && served[5] == 0, "{served:?}");
    let (uses, refusals): (Vec<Row>, Vec<Row>) =
        q.take(0).into_iter().partition(|r| r.what.weight == Weight::Use);
    assert_eq!((events(&uses), events(&refusals)), (served.iter().sum(), 6));
    assert!(bytes(&uses) <= bytes_max(Lane::Use) + bytes_max(Lane::Brief));
    assert_eq!(push(&mut q, 0, read("t")), Fate::Kept, "the writer has made room");
    q.set_stuck(true);
    assert_eq!([read("t"), read("u")].map(|e| push(&mut q, 0, e)), [Fate::Refused; 2]);
}

#[test]
fn an_administrators_changes_are_all_kept_and_make_the_next_wait() {
    let mut q = Queue::new(FILE as u64);
    let change = Event { weight: Weight::Administrator, ..usual(Kind::Change, Outcome::Allowed) };
    for n in 0..100_000 {
        assert_eq!(q.has_room(), n * Kept::of(&change).bytes() < CHANGES_BYTES_USUAL);
        assert_eq!(push(&mut q, 0, change), Fate::Kept);
    }
    assert_eq!((q.take(0).len(), q.has_room()), (100_000, true));
}

#[test]
fn memory_is_bounded_while_nothing_is_taken() {
    let (mut q, long) = (Queue::new(u64::MAX), "\"".repeat(600));
    for n in 0..20_000 {
        let e = Event { principal: &format!("User:{n}{long}"), ..usual(Kind::Access, Outcome::Denied) };
        push(&mut q, 0, e);
        push(&mut q, 0, e);
    }
    let rows = q.take_all();
    assert_eq!(events(&rows), 40_000);
    assert!(bytes(&rows) <= bytes_max(Lane::Other) + bytes_max(Lane::Count) + FOLDS_BYTES_MAX);
}

#[test]
fn folds_for_which_there_is_no_room_end_early() {
    let (mut q, long, mut rows) = (Queue::new(u64::MAX), "x".repeat(1_000), Vec::new());
    for n in 0..10_000 {
        let name = format!("{n}{long}");
        assert_eq!([0, 1].map(|_| push(&mut q, 0, read(&name))), [Fate::Kept; 2]);
        rows.extend(q.take(0));
    }
    let left = q.take_all();
    assert!(bytes(&left) <= FOLDS_BYTES_MAX && events(&rows) + events(&left) == 20_000);
}

#[test]
fn texts_are_cut_between_characters_and_addresses_have_one_form() {
    let kept = Kept::of(&Event { address: "::ffff:127.0.0.1".parse().ok(), ..read(&"€".repeat(9_000)) });
    assert_eq!(kept.event().resource, format!("{}...", "€".repeat(341)));
    assert_eq!(kept.event().address, HERE);
    let escaped = Kept::of(&read(&"\u{1}".repeat(9_000)));
    assert_eq!(escaped.event().resource, format!("{}...", "\u{1}".repeat(170)));
}
