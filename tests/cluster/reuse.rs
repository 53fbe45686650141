//! A topic's name or a broker's id that is used again inherits nothing. The same for users is in `tests/security`.

use crate::admin::{BROKER, TOPIC, config};
use crate::clients::{committed, create, holds, leader, write};
use crate::lake::{gets_rows, lake};
use crate::moves::configure;
use crate::rig::{ALL, Rig, eventually, member};
use lipno_tests::client::{Client, by_topic};
use lipno_tests::harness::router::To;

#[test]
fn a_topic_has_no_records_configs_producers_offsets_or_rows_of_its_namesake() {
    let mut rig = Rig::three(&["lake.commit.interval.ms=100"]);
    let mut r = rig.router();
    create(&mut r, "t", &[2, 1, 3], &[("max.message.bytes", "5000")]);
    write(&mut r, "t", 0..6);
    let old = write(&mut r, "t", 6..10);
    r.insist(&To::Group("g".into()), |c| c.commit("g", None, &by_topic([("t".into(), 0, 7)]))).unwrap();
    gets_rows(&rig, 1, 10);
    // It keeps the old log, and never sees an image without the name.
    rig.kill(&[3]).unwrap();
    let mut c = Client::connect(rig[1].ports.kafka);
    r.insist(&To::At(rig[1].ports.kafka), |c| c.ensure_topic("other", 1, &[1], &[])).unwrap();
    let usual = config(&mut c, (TOPIC, "other"), "max.message.bytes");
    c.delete_topic("t").unwrap();
    c.ensure_topic("t", 1, &[2, 1, 3], &[]).unwrap();
    rig.heal();

    assert_eq!(r.insist(&leader("t"), |c| c.produce("t", 0, old.clone())).unwrap(), 0, "it is no repeat");
    assert_eq!(committed(&mut r, "g", "t"), -1);
    let rows = || lake(&rig, 1, &["status", "t"]).1["tables"][0]["rows"].clone();
    eventually("a table of its own", rows, |rows| *rows == 4);
    assert_eq!(rig.equal_replicas().map(|batches| batches > 0), Ok(true));
    // The coordinator loads the offsets again.
    rig.kill(&ALL).unwrap();
    rig.heal();
    assert_eq!(committed(&mut r, "g", "t"), -1);
    for id in ALL {
        assert_eq!(
            config(&mut Client::connect(rig[id].ports.kafka), (TOPIC, "t"), "max.message.bytes"),
            usual
        );
    }
}

#[test]
fn a_broker_has_no_duty_rack_configs_or_replicas_of_its_namesake() {
    let mut rig = Rig::formed(3, &["lake.mode=off"]);
    let spec = rig.spec("4").set("lake.mode=off");
    rig.add(spec, None).unwrap();
    let usual = rig[4].spec.clone();
    rig[4].spec = usual.clone().set("broker.rack=old");
    rig.start(&[4]).unwrap();
    let (mut r, key) = (rig.router(), "follower.replication.throttled.rate");
    create(&mut r, "t", &[4, 1, 2], &[]);
    write(&mut r, "t", 0..10);
    let of = |rig: &Rig| config(&mut Client::connect(rig[4].ports.kafka), (BROKER, "4"), key);
    let unset = of(&rig);
    configure(&mut Client::connect(rig[4].ports.kafka), (BROKER, "4"), key, Some("1000"));
    assert_eq!(of(&rig), "1000");
    rig.kill(&[4]).unwrap();
    rig.must(1, "decommission 4");

    rig.wipe(4);
    rig[4].spec = usual;
    rig.start(&[4]).unwrap();
    let status = rig.until(4, "it is a member", |s| s["is_healthy"] == true).unwrap();
    assert_eq!((&member(&status, 4)["replicas"], of(&rig)), (&0.into(), unset));
    assert!(rig.metadata(4).unwrap().brokers.iter().all(|b| b.rack.is_none()));
    // One that was still leaving would get no replica.
    create(&mut r, "new", &[4], &[]);
    write(&mut r, "new", 0..1);
    holds(&mut r, "t", 10);
}
