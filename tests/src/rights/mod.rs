//! Which rights each request needs: a table of requests, and the ACLs under which each is tried.
//!
//! Invariant: the table does not come from the broker's code. tests/security holds Lipno against it, and tests/vs_kafka
//! holds Apache Kafka against it.

mod rows;
mod scene;

pub use rows::rows;
pub use scene::{Scene, Stage};

use crate::client::{Client, Request};
use crate::secure::{Acl, On, Op};
use crate::wire::tree::{Tree, codes};
use std::fmt::Debug;
use std::ops::RangeInclusive;

/// The names of all scenes begin with these.
pub const TOPICS: On<'static> = On::Topic("topic-");
pub const GROUPS: On<'static> = On::Group("group-");
pub const IDS: On<'static> = On::Transaction("id-");
pub const EVERYTHING: [On<'static>; 4] = [TOPICS, GROUPS, IDS, On::Cluster];

pub type Right = (Op, On<'static>);

/// ACLs that allow or deny these rights in all scenes.
pub fn acls(kind: fn(&str, Op, On<'_>) -> Acl, user: &str, rights: &[Right]) -> Vec<Acl> {
    let one = |&(op, on): &Right| {
        if on == On::Cluster { kind(user, op, on) } else { kind(user, op, on).prefixed() }
    };
    rights.iter().map(one).collect()
}

/// How an answer shows that a right is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Code(i16),
    /// It has no error, and this text is in none of its names and fields.
    Hides(&'static str),
}

pub struct Need {
    /// One of them is enough.
    pub any_of: Vec<Right>,
    pub refusal: Refusal,
}

/// One kind of request.
pub struct Row {
    pub key: i16,
    pub label: &'static str,
    pub versions: RangeInclusive<i16>,
    /// From this version on the request names its topic by id.
    pub by_id_from: i16,
    pub stage: Stage,
    /// In the order in which a broker asks for them.
    pub needs: Vec<Need>,
    /// It changes `Scene::state` if it is allowed.
    pub changes: bool,
    /// An error that it may have although it is allowed.
    harmless: i16,
    /// Its answer lists other scenes, too.
    lists_all: bool,
    ask: Box<dyn Fn(&mut Client, &Scene, i16) -> Option<Tree>>,
}

/// ACLs under which a row is tried.
pub struct Trial {
    pub label: String,
    pub acls: Vec<Acl>,
    /// `None` if the request must be carried out.
    pub refusal: Option<Refusal>,
}

impl Row {
    fn new<Q: Request<Response: Debug> + 'static>(
        label: &'static str,
        request: impl Fn(&Scene) -> Q + 'static,
    ) -> Row {
        let api = protocol::api::served(Q::KEY).expect("a served API");
        Row {
            key: Q::KEY,
            label,
            versions: api.min..=api.max,
            by_id_from: i16::MAX,
            stage: Stage::Stored,
            needs: Vec::new(),
            changes: false,
            harmless: 0,
            lists_all: false,
            ask: Box::new(move |client, scene, version| {
                let answer: Q::Response = client.try_call(Q::KEY, version, &request(scene))?;
                Some(Tree::parse(&format!("{answer:?}")))
            }),
        }
    }

    /// Without the right it is refused with the code of that kind of resource.
    fn needs(self, op: Op, on: On<'static>) -> Row {
        let code = match on {
            On::Topic(_) => 29,
            On::Group(_) => 30,
            On::Cluster => 31,
            On::Transaction(_) => 53,
        };
        self.with(op, on, Refusal::Code(code))
    }

    fn with(mut self, op: Op, on: On<'static>, refusal: Refusal) -> Row {
        self.needs.push(Need { any_of: vec![(op, on)], refusal });
        self
    }

    /// Another right that is as good as the last one.
    fn or(mut self, op: Op, on: On<'static>) -> Row {
        self.needs.last_mut().expect("a right before it").any_of.push((op, on));
        self
    }

    fn since(self, version: i16) -> Row {
        Row { versions: version..=*self.versions.end(), ..self }
    }

    fn until(self, version: i16) -> Row {
        Row { versions: *self.versions.start()..=version, ..self }
    }

    fn by_id(self, by_id_from: i16) -> Row {
        Row { by_id_from, ..self }
    }

    fn on(self, stage: Stage) -> Row {
        Row { stage, ..self }
    }

    fn changing(self) -> Row {
        Row { changes: true, ..self }
    }

    fn answered(self, harmless: i16) -> Row {
        Row { harmless, ..self }
    }

    fn listing(self) -> Row {
        Row { lists_all: true, ..self }
    }

    /// The oldest and the newest version.
    pub fn ends(&self) -> Vec<i16> {
        let mut ends = vec![*self.versions.start(), *self.versions.end()];
        ends.dedup();
        ends
    }

    /// The whole answer; `None` if the broker closes the connection.
    pub fn try_ask(&self, client: &mut Client, scene: &Scene, version: i16) -> Option<Tree> {
        (self.ask)(client, scene, version)
    }

    /// The answer, without what it lists of other scenes. Panics if the broker closes the connection.
    pub fn ask(&self, client: &mut Client, scene: &Scene, version: i16) -> Tree {
        let mut answer =
            self.try_ask(client, scene, version).unwrap_or_else(|| panic!("{self} v{version}: closed"));
        if let (true, Tree::Struct(fields)) = (self.lists_all, &mut answer) {
            for field in fields.values_mut() {
                if let Tree::List(all) = field {
                    all.retain(|item| format!("{item:?}").contains(&scene.name));
                }
            }
        }
        answer
    }

    /// For each need all rights but that one, and then each smallest set of rights that is enough.
    pub fn trials(&self, user: &str) -> Vec<Trial> {
        let all = acls(Acl::allow, user, &EVERYTHING.map(|on| (Op::All, on)));
        let mut trials = Vec::new();
        let mut enough: Vec<Vec<Right>> = vec![Vec::new()];
        for need in &self.needs {
            trials.push(Trial {
                label: format!("with all but {:?}", need.any_of),
                acls: [all.clone(), acls(Acl::deny, user, &need.any_of)].concat(),
                refusal: Some(need.refusal),
            });
            enough = enough
                .iter()
                .flat_map(|some| need.any_of.iter().map(move |r| [&some[..], &[*r]].concat()))
                .collect();
        }
        trials.extend(enough.iter().map(|rights| Trial {
            label: format!("with only {rights:?}"),
            acls: acls(Acl::allow, user, rights),
            refusal: None,
        }));
        trials
    }

    /// True if the answer is refused in this way and no other, or with `None` in no way.
    pub fn is_as_due(&self, answer: &Tree, refusal: Option<Refusal>) -> bool {
        let mut errors = codes(answer);
        errors.retain(|code| *code != 0);
        errors.dedup();
        let text = format!("{answer:?}");
        let is_hidden = |refusal| matches!(refusal, Refusal::Hides(name) if !text.contains(name));
        match refusal {
            Some(Refusal::Code(code)) => errors == [code],
            Some(hides) => errors.is_empty() && is_hidden(hides),
            None => {
                errors.iter().all(|e| *e == self.harmless) && !self.needs.iter().any(|n| is_hidden(n.refusal))
            }
        }
    }
}

impl std::fmt::Display for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", protocol::api::facts(self.key).map_or("?", |api| api.name), self.label)
    }
}
