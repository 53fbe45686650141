//! How brokers become a cluster, and who is kept out.

use crate::clients::{committed, create, holds, leader, read, write};
use crate::rig::{ALL, Rig, eventually, lipno, lipno_json, member, refused};
use lipno_tests::harness::cluster::{Ports, get};
use lipno_tests::harness::process::{Spec, Starting};
use lipno_tests::harness::router::{PATIENCE, Router};
use protocol::records::Codec;
use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

#[test]
fn three_commands_make_a_cluster_whose_ports_stay() {
    let rig = Rig::planned(0, &[]);
    let a = rig.spec("a").data.display().to_string();
    let specs = ["a", "b", "c"].map(|name| {
        let sets = vec![format!("listeners=PLAINTEXT://{}", Ports::fresh().unwrap().kafka)];
        Spec { sets, join: (name != "a").then(|| a.clone()), ..rig.spec(name) }
    });
    let mut all = specs.each_ref().map(|spec| spec.start().unwrap());
    let mut r = Router::new(all.iter_mut().map(|b| b.wait_ready().unwrap()).collect(), PATIENCE);
    let status = || lipno_json(&["cluster", "status", "--data-dir", &a]);
    eventually("three voters", status, |(code, s)| *code == 0 && s["voters"] == 3);
    create(&mut r, "t", &[], &[]);
    write(&mut r, "t", 0..10);
    let (_, s) = eventually("the topic", status, |(_, s)| s["partitions"]["total"] == 1);
    assert!(ALL.iter().all(|id| member(&s, *id)["replicas"] == 1), "{s}");

    let printed = |b: &Starting| {
        b.process.words().split(": peers ").nth(1).unwrap().lines().next().unwrap().to_string()
    };
    let before = all.each_ref().map(printed);
    assert_eq!(
        before.iter().flat_map(|line| line.split(", http ")).collect::<BTreeSet<_>>().len(),
        6,
        "{before:?}"
    );
    all.into_iter().for_each(|b| b.process.kill().unwrap());
    // The others call this port, which another test's broker could take meanwhile.
    let held = TcpListener::bind(before[0].split(',').next().unwrap()).unwrap();
    // The last one first, which finds lower ports free.
    let mut again = [2, 1].map(|i| specs[i].start().unwrap());
    again.iter_mut().for_each(|b| assert_eq!(b.wait_ready().err(), None));
    assert_eq!(again.each_ref().map(printed), [before[2].clone(), before[1].clone()]);
    drop(held);
    let _first = specs[0].start_and_wait().unwrap();
    holds(&mut r, "t", 10);
    let text = || lipno(&["cluster", "status", "--data-dir", &a]);
    eventually("a healthy cluster", text, |(code, text)| *code == 0 && text.ends_with("\nhealthy\n"));
}

#[test]
fn commands_do_not_ask_the_broker_that_took_the_port_of_a_stopped_one() {
    let rig = Rig::planned(0, &[]);
    let [a, b] = ["a", "b"].map(|name| {
        let sets =
            ["listeners=PLAINTEXT://127.0.0.1:0", "http.listeners=127.0.0.1:0", "peer.listener=127.0.0.1:0"];
        Spec { sets: sets.map(String::from).to_vec(), ..rig.spec(name) }
    });
    let mut stopped = a.start().unwrap();
    stopped.wait_ready().unwrap();
    stopped.process.kill().unwrap();
    let _running = b.start_and_wait().unwrap();
    // As if both had got the same ports.
    std::fs::copy(b.data.join("raft/addresses"), a.data.join("raft/addresses")).unwrap();
    for command in [&["health"][..], &["cluster", "status"][..], &["lake", "status"][..]] {
        let ask = |spec: &Spec| {
            let flags = ["--data-dir", spec.data.to_str().unwrap(), "--set", "http.listeners=127.0.0.1:0"];
            lipno(&[&flags[..], command].concat())
        };
        eventually("the running broker's answer", || ask(&b), |(code, _)| *code == 0);
        let (code, text) = ask(&a);
        assert!(code != 0 && text.contains("has that port now"), "{text}");
    }
}

#[test]
fn static_voters_form_one_cluster_and_never_a_second() {
    let mut rig = Rig::planned(3, &[]);
    let voters = ALL.map(|id| format!("{id}@{}", rig[id].ports.peer)).join(",");
    for id in ALL {
        rig[id].spec.join = None;
        rig[id].spec.env.push(("KAFKA_CONTROLLER_QUORUM_VOTERS", voters.clone().into()));
    }
    rig.heal();
    let cluster_ids = |rig: &Rig| ALL.map(|id| rig.metadata(id).unwrap().cluster_id.unwrap());
    let first = cluster_ids(&rig);
    assert!(first.iter().all(|id| *id == first[0]), "{first:?}");
    let mut r = rig.router();
    create(&mut r, "t", &[], &[("lake.mode", "off")]);
    write(&mut r, "t", 0..10);

    // The founder comes back empty, and before the others.
    rig.kill(&ALL).unwrap();
    rig.wipe(1);
    rig.spawn(1).unwrap();
    eventually(
        "it waits",
        || get(rig[1].ports.http, "/readyz").ok(),
        |answer| matches!(answer, Some((503, _))),
    );
    rig.heal();
    assert_eq!(cluster_ids(&rig), first);
    holds(&mut r, "t", 10);
    rig.equal_replicas().unwrap();
}

#[test]
fn a_wrong_secret_and_a_folder_of_another_cluster_are_refused() {
    let mut rig = Rig::planned(2, &[]);
    rig.start(&[1]).unwrap();
    let wrong = rig[2].spec.clone().env("LIPNO_CLUSTER_SECRET", "the secret of another cluster");
    let said = refused(wrong.start().unwrap().process);
    assert!(said.contains("secret") && !said.contains("the secret of a"), "{said}");

    rig.wipe(2);
    Spec { join: None, ..rig[2].spec.clone() }.start_and_wait().unwrap().process.terminate().unwrap();
    let said = refused(rig[2].spec.start().unwrap().process);
    let status = rig.status(1).unwrap();
    assert!(said.contains(status["cluster_id"].as_str().unwrap()), "{said}");
    assert!(member(&status, 2).is_null() && status["is_healthy"] == true, "{status}");
}

/// `tests/compat/README.md` says what is in the folder.
#[test]
fn others_join_the_folder_of_a_release() {
    // Its tables name the path at which it was made, so here they are a moved lake, which is not healthy.
    let mut rig = Rig::planned(3, &["offsets.retention.minutes=100000000", "lake.mode=off"]);
    let packed = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/a93799e.tar.zst")).unwrap();
    let (tar, data) = (rig.dir.path().join("release.tar"), &rig[1].spec.data);
    std::fs::write(&tar, Codec::Zstd.decompress(&packed, 1 << 30).unwrap()).unwrap();
    std::fs::create_dir(data).unwrap();
    let unpacked =
        Command::new("tar").args(["--strip-components=1", "-xf"]).arg(tar).current_dir(data).status();
    assert!(unpacked.unwrap().success());
    rig.start(&[1]).unwrap();
    let mut r = rig.router();
    let old = read(&mut r, "plain");
    assert!(old.values.len() > 300);

    rig.heal();
    create(&mut r, "new", &[1, 2, 3], &[]);
    write(&mut r, "new", 0..10);
    rig.kill(&[1]).unwrap();
    write(&mut r, "new", 10..20);
    eventually("another leads", || r.id_of(&leader("new")), |id| matches!(id, Ok(2 | 3))).unwrap();
    rig.heal();
    holds(&mut r, "new", 20);
    assert!(read(&mut r, "plain") == old);
    assert_eq!(["old-style", "new-style"].map(|group| committed(&mut r, group, "plain")), [40, 40]);
    rig.equal_replicas().unwrap();
    rig.equal_metadata().unwrap();
}
