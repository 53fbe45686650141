//! Clients of the groups' coordinator: one that commits offsets and reads them back, and the members of a group.

use super::clients::{Client, To, is_passing};
use super::coordinators::Groups;
use super::options::PAIRS;
use super::process::Process;
use super::world::{World, ensure};
use bytes::Bytes;
use protocol::ErrorCode;
use rules::coordinator::route::{OFFSETS_TOPIC, exists};
use rules::groups::JoinRequest;
use rules::groups::coordinator::{CommitItem, CommitRequest, Reply, Request, SyncRequest};
use std::rc::Rc;

const SIMPLE: &str = "simple";
const TEAM: &str = "team";

pub fn start(w: &Rc<World>) {
    w.client(format!("[{SIMPLE}]"), &[2, 8], Client::commit_offsets);
    if w.chance(400) {
        (0..2).for_each(|n| w.client(format!("[{TEAM}] member {n}"), &[3], Client::be_member));
    }
}

impl Process {
    /// The commit of one offset, if this broker knows its partition.
    pub fn commit_of(&self, offset: i64) -> Result<CommitRequest, ErrorCode> {
        if !exists(&self.image(), self.id, PAIRS, 0) {
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        let items = vec![CommitItem {
            topic: PAIRS.into(),
            partition: 0,
            offset,
            leader_epoch: 0,
            metadata: String::new(),
        }];
        Ok(CommitRequest { generation: -1, retention_ms: -1, items, ..CommitRequest::default() })
    }

    /// The coordinator's reply, or the error in it.
    pub async fn ask_groups(self: Rc<Process>, request: Request) -> Result<Reply, ErrorCode> {
        let reply = self.ask::<Groups>(request).await?;
        let code = match &reply {
            Reply::Join(a) => a.error,
            Reply::Sync(a) => a.error,
            Reply::Heartbeat(Err((code, _))) | Reply::Code(code) | Reply::Offsets(Err(code)) => *code,
            _ => ErrorCode::NONE,
        };
        if code.is_ok() { Ok(reply) } else { Err(code) }
    }
}

impl Client {
    /// A group's offset, and whether an open transaction may change it. One that is stable is not older than `known`.
    pub async fn fetch_offset(
        &mut self,
        group: &'static str,
        known: Option<i64>,
    ) -> Result<(Option<i64>, bool), ErrorCode> {
        let fetch = async move |p: Rc<Process>| {
            let reply = p.clone().ask_groups(Request::Offsets { group: group.into(), member: None }).await?;
            let Reply::Offsets(Ok((list, pending))) = reply else {
                panic!("OffsetFetch is answered with {reply:?}")
            };
            let told = list.first().map(|(_, _, o)| o.offset);
            if let Err(why) = p.w.story.borrow().check_offset(known.filter(|_| pending.is_empty()), told) {
                p.w.fail(format!("[{group}] at broker {} {why}", p.machine));
            }
            Ok((told, !pending.is_empty()))
        };
        self.call("OffsetFetch", To::Coordinator(OFFSETS_TOPIC, group), fetch).await
    }

    async fn commit_offsets(mut self) {
        let mut known = None;
        loop {
            let (is_last, offset) = (self.rest().await, self.w.fresh() as i64);
            let Ok((told, _)) = self.fetch_offset(SIMPLE, known).await else { continue };
            known = told;
            let commit = async move |p: Rc<Process>| {
                let request = p.commit_of(offset)?;
                p.ask_groups(Request::Commit { group: SIMPLE.into(), request }).await.map(|_| offset)
            };
            match self.call("OffsetCommit", To::Coordinator(OFFSETS_TOPIC, SIMPLE), commit).await {
                Ok(_) => self.check(self.w.story.borrow().check_offset(known.replace(offset), Some(offset))),
                Err(code) if is_passing(code) => continue,
                Err(code) => self.check(Err(format!("cannot commit: {code}"))),
            }
            if is_last {
                return;
            }
        }
    }

    async fn ask_team(&mut self, what: &str, request: Request) -> Result<Reply, ErrorCode> {
        self.call(what, To::Coordinator(OFFSETS_TOPIC, TEAM), move |p: Rc<Process>| p.ask_groups(request))
            .await
    }

    async fn be_member(mut self) {
        let mut member = String::new();
        loop {
            match self.serve_generation(&mut member).await {
                Ok(()) if self.w.is_healing.get() => return,
                Ok(()) | Err(ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION) => {}
                Err(ErrorCode::UNKNOWN_MEMBER_ID) => member.clear(),
                Err(code) if is_passing(code) => {}
                Err(code) => self.check(Err(format!("cannot go on: {code}"))),
            }
        }
    }

    /// Joins, and sends heartbeats for a while. The leader tells every member which of them owns the one partition.
    async fn serve_generation(&mut self, member: &mut String) -> Result<(), ErrorCode> {
        let (w, group) = (self.w.clone(), || TEAM.to_string());
        let newest = w.story.borrow().owners.keys().next_back().copied().unwrap_or(0);
        let request = Box::new(JoinRequest {
            member_id: member.clone(),
            instance_id: None,
            client_id: String::new(),
            client_host: String::new(),
            session_timeout_ms: 6_000,
            rebalance_timeout_ms: 1_500,
            protocol_type: "consumer".into(),
            // Another subscription each time, so that each join begins a generation.
            protocols: vec![("range".into(), Bytes::from(w.fresh().to_string()))],
            require_known_member: false,
            can_skip_assignment: false,
            fresh_id: format!("m{}", w.fresh()),
        });
        let reply = self.ask_team("JoinGroup", Request::Join { group: group(), request }).await?;
        let Reply::Join(joined) = reply else { panic!("JoinGroup is answered with {reply:?}") };
        let (generation, owner) =
            (joined.generation, w.pick(&joined.members).map(|m| m.0).unwrap_or_default());
        *member = joined.member_id;
        let assignments = joined.members.into_iter().map(|m| (m.0, Bytes::from(owner.clone()))).collect();
        let request =
            SyncRequest { generation, member_id: member.clone(), assignments, ..SyncRequest::default() };
        let reply = self.ask_team("SyncGroup", Request::Sync { group: group(), request }).await?;
        let Reply::Sync(synced) = reply else { panic!("SyncGroup is answered with {reply:?}") };
        self.check(assigned(&w, newest, generation, &String::from_utf8_lossy(&synced.assignment)));
        while !self.rest().await && !w.chance(100) {
            let request =
                Request::Heartbeat { group: group(), member: member.clone(), instance: None, generation };
            match self.ask_team("Heartbeat", request).await {
                Err(code) if !is_passing(code) => return Err(code),
                _ => {}
            }
        }
        Ok(())
    }
}

/// A member has its assignment. It joined when generation `newest` had been given one.
fn assigned(w: &World, newest: i32, generation: i32, owner: &str) -> Result<(), String> {
    ensure!(generation >= newest, "the group went back from generation {newest} to {generation}");
    let mut story = w.story.borrow_mut();
    let first = story.owners.entry(generation).or_insert_with(|| owner.into());
    ensure!(first == owner, "{first} and {owner} own the partition in generation {generation}");
    Ok(())
}
