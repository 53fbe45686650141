//! What the peer port tells a caller before its proof, what a wrong secret leaves behind, and callers of earlier releases.

use crate::brokers::{ALL, Brokers, eventually};
use lipno_tests::client::{Client, framed};
use lipno_tests::harness::cluster::SECRET;
use lipno_tests::secure::program;
use ring::hmac;
use serde_json::{Value, json};
use std::io::Write;
use std::net::SocketAddr;

/// Calls in clear as a member does. Gives the hello that came before the proof, and the verdict if one came. A broker of aabb213
/// calls without `defers`.
pub fn call(address: SocketAddr, secret: &str, defers: bool) -> (Value, Option<Value>) {
    let mut hello = json!({
        "versions": [1, 1], "is_empty": false, "broker": 2, "disk": 2, "incarnation": protocol::Uuid([2; 16]),
        "address": "", "purpose": "Probe", "nonce": vec![7; 16],
    });
    if defers {
        hello["defers"] = true.into();
    }
    let (mut client, said) = (Client::connect(address), hello.to_string().into_bytes());
    client.send(&framed(&said));
    let heard = client.frame().unwrap();
    let mut text = b"lipno peers".to_vec();
    for part in [&said[..], &heard, &[]] {
        text.extend((part.len() as u64).to_be_bytes().iter().chain(part));
    }
    let proof = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &text);
    let verdict = client.write_all(&framed(proof.as_ref())).and_then(|()| client.frame());
    (
        serde_json::from_slice(&heard).unwrap(),
        verdict.ok().and_then(|frame| serde_json::from_slice(&frame).ok()),
    )
}

#[track_caller]
fn is_blank(hello: &Value) {
    let told = ["cluster", "broker", "address", "disk", "incarnation", "last_log"].map(|field| &hello[field]);
    assert_eq!(json!(told), json!([null, null, "", 0, protocol::Uuid([0; 16]), null]));
}

#[test]
fn a_stranger_learns_nothing_and_leaves_a_trace() {
    let mut b = Brokers::planned(1, &[]);
    b.cluster.start(&[1]).unwrap();
    for defers in [true, false, false] {
        let (hello, verdict) = call(b.cluster[1].ports.peer, "a guess at the secret", defers);
        is_blank(&hello);
        assert_eq!(verdict, None);
    }
    b.says(1, "refused a caller at 127.");
    eventually("the row", || {
        let rows =
            std::fs::read_to_string(b.cluster[1].spec.data.join("audit/audit.jsonl")).unwrap_or_default();
        let is_it =
            |row: Value| row["listener"] == "PEER" && row["result"] == "failed" && row["address"].is_string();
        if rows.lines().filter_map(|line| line.parse().ok()).any(is_it) { Ok(()) } else { Err(rows) }
    });
}

#[test]
fn a_member_hears_who_is_there_after_its_proof() {
    let mut b = Brokers::planned(1, &[]);
    b.cluster.start(&[1]).unwrap();
    let (peer, id) = (b.cluster[1].ports.peer, b.cluster.status(1).unwrap()["cluster_id"].clone());
    let (hello, verdict) = call(peer, SECRET, true);
    is_blank(&hello);
    assert_eq!(verdict.unwrap()["Ok"]["cluster"], id);
    // A broker of aabb213 needs the real hello first, so it gets that on its second call.
    let (hello, verdict) = call(peer, SECRET, false);
    is_blank(&hello);
    assert_eq!(verdict, None);
    let (hello, verdict) = call(peer, SECRET, false);
    assert_eq!((&hello["cluster"], verdict), (&id, Some(json!({"Ok": null}))));
}

#[test]
#[ignore = "needs the program of aabb213 or a later release as the last one in OLDER_LIPNO"]
fn older_and_newer_brokers_form_a_cluster() {
    let older = std::env::split_paths(&std::env::var_os("OLDER_LIPNO").expect("OLDER_LIPNO")).last().unwrap();
    for (olders, tls) in [(&[1][..], "peer.tls=false"), (&[2, 3], "peer.tls=true"), (&[2], "peer.tls=false")]
    {
        let mut b = Brokers::planned(3, &[tls]);
        olders.iter().for_each(|id| b.cluster[*id].spec.program = older.clone());
        b.heal();
        b.insist(&ALL, |c| c.ensure_topic("t", 1, &ALL, &[("min.insync.replicas", "3")]));
        for id in ALL {
            b.cluster.kill(&[id]).unwrap();
            b.cluster[id].spec.program = if olders.contains(&id) { program() } else { older.clone() };
            b.heal();
            b.insist(&ALL, |c| c.write_one("t", b"on all three"));
        }
    }
}
