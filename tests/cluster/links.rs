//! Faults between brokers that all run: the two that reach each other serve.

use crate::clients::{create, holds, write};
use crate::rig::{Rig, eventually};
use lipno_tests::harness::cluster::get;
use lipno_tests::harness::proxy::{Proxy, Trouble};

#[test]
fn a_broker_is_not_ready_before_it_has_caught_up() {
    let proxy = Proxy::default();
    let mut rig = Rig::behind(&proxy, &["lake.mode=off"]);
    let controller = rig.controller().unwrap();
    let (leader, late) = (controller % 3 + 1, (controller + 1) % 3 + 1);
    let mut r = rig.router();
    create(&mut r, "t", &[leader, late], &[]);
    rig.kill(&[late]).unwrap();
    write(&mut r, "t", 0..10);
    proxy.trouble(leader, late, Trouble::Cut);
    rig.start(&[late]).unwrap();
    let ready = |rig: &Rig| get(rig[late].ports.http, "/readyz").unwrap();
    let (code, text) = ready(&rig);
    assert!(code == 503 && text.starts_with("its replicas are still catching up"), "{text}");
    proxy.heal();
    eventually("it is ready", || ready(&rig), |(code, _)| *code == 200);
    holds(&mut r, "t", 10);
}
