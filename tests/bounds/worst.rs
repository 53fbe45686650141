//! The worst requests of any API, made from the message facts: one list as long as the limits allow, with names of one kind.

use lipno_broker::limits::{
    FETCH_ITEMS_MAX, PRODUCE_PARTITIONS_MAX, REQUEST_ITEMS_MAX, SMALL_REQUEST_BYTES_MAX, TOPIC_NAME_MAX,
};
use lipno_tests::client::requests;
use lipno_tests::wire::facts::{message, put_uvarint};
use protocol::Uuid;
use protocol::api::Api;
use xtask::schema::{Field, Message, Type};

/// Items of a list that does not count towards those of the request.
const DETAILS_MAX: usize = 1_000_000;
const EMPTY_AT_FIRST: [&str; 6] = [
    "ActiveTasks",
    "StandbyTasks",
    "WarmupTasks",
    "SourceTopicRegex",
    "CopartitionGroups",
    "AcknowledgementBatches",
];
/// Topics, groups and transactional ids `shop-0`, `shop-1`, .. that exist, and the partitions of the first.
pub const KNOWN: usize = 4;
pub const PARTITIONS: i32 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// As long as a string can be, and all different.
    Longest,
    /// One that exists, again and again.
    Same,
    /// Short and all different; the first ones exist. Where a version has both, the id is always that of one topic.
    Different,
    /// As long as a topic's name may be, and all different; none exists.
    Unknown,
}

impl Names {
    pub const ALL: [Names; 4] = [Names::Longest, Names::Same, Names::Different, Names::Unknown];
}

#[derive(Clone, Debug)]
pub struct Shape {
    pub api: Api,
    pub version: i16,
    /// The fields down to the list that is long; none if the request has no list.
    pub list: Vec<&'static str>,
    pub names: Names,
}

impl std::fmt::Display for Shape {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} v{} {} {:?}", self.api.name, self.version, self.list.join("."), self.names)
    }
}

fn facts(api: &Api) -> &'static Message {
    message(&format!("{}Request", api.name))
}

fn inner(m: &'static Message, ty: &Type) -> &'static [Field] {
    match ty {
        Type::Array(item) => inner(m, item),
        Type::Struct(name) => m.fields_of(name).unwrap(),
        _ => &[],
    }
}

fn lists(m: &'static Message, fields: &'static [Field], version: i16) -> Vec<Vec<&'static str>> {
    let mut all = Vec::new();
    for f in fields.iter().filter(|f| f.versions.contains(version) && !f.tagged(version)) {
        all.extend(matches!(f.ty, Type::Array(_)).then(|| vec![f.name.as_str()]));
        all.extend(
            lists(m, inner(m, &f.ty), version)
                .into_iter()
                .map(|below| [vec![f.name.as_str()], below].concat()),
        );
    }
    all
}

/// Every shape of the oldest and the newest version.
pub fn shapes(api: Api) -> Vec<Shape> {
    let (m, mut all) = (facts(&api), Vec::new());
    for version in std::collections::BTreeSet::from([api.min, api.max]) {
        let mut lists = lists(m, &m.fields, version);
        lists.extend(lists.is_empty().then(Vec::new));
        all.extend(
            lists
                .iter()
                .flat_map(|list| Names::ALL.map(|names| Shape { api, version, list: list.clone(), names })),
        );
    }
    all
}

struct Encoder<'a> {
    shape: &'a Shape,
    m: &'static Message,
    id: Uuid,
    batch: bytes::Bytes,
    count: usize,
    out: Vec<u8>,
}

impl Shape {
    fn encode(&self, id: Uuid, count: usize) -> Vec<u8> {
        let (m, batch) = (facts(&self.api), requests::batch(&[b"x"]));
        let mut e = Encoder { shape: self, m, id, batch, count, out: vec![0; 4] };
        e.out.extend([self.api.key, self.version, 0, 7, -1].iter().flat_map(|n| n.to_be_bytes()));
        e.out.extend(e.is_flexible().then_some(0));
        e.fields(&m.fields, Some(&self.list), 0);
        let len = e.out.len() as i32 - 4;
        e.out[..4].copy_from_slice(&len.to_be_bytes());
        e.out
    }

    fn items_max(&self) -> usize {
        let m = facts(&self.api);
        let last = self.list.iter().fold((&m.fields[..], None), |(fields, _), name| {
            let f = fields.iter().find(|f| f.name == *name && f.versions.contains(self.version)).unwrap();
            (inner(m, &f.ty), Some(f))
        });
        let counted = |list: &Vec<&str>| {
            list.starts_with(&self.list) && !["Configs", "ConfigurationKeys"].contains(list.last().unwrap())
        };
        // Each item has one of each list below it.
        let each = lists(m, &m.fields, self.version).iter().filter(|list| counted(list)).count().max(1);
        match self.api.key {
            _ if last.1.is_some_and(Field::is_detail) => DETAILS_MAX,
            0 => (PRODUCE_PARTITIONS_MAX - 10) / each,
            1 => (FETCH_ITEMS_MAX - 10) / each,
            _ => (REQUEST_ITEMS_MAX - 10) / each,
        }
    }

    /// The frame with its length. `id` is that of `shop-0`. It has one in `part` of the items that the limits allow.
    pub fn frame(&self, id: Uuid, part: usize) -> Vec<u8> {
        let [one, more] = [1, 17].map(|count| self.encode(id, count).len());
        // Numbers in names grow by some digits.
        let each = (more - one) / 16 + 16;
        let count = self.items_max().min((SMALL_REQUEST_BYTES_MAX - one) / each);
        self.encode(id, (count / part).max(1))
    }
}

impl Encoder<'_> {
    fn is_flexible(&self) -> bool {
        self.shape.api.is_flexible(self.shape.version)
    }

    fn length(&mut self, n: usize, is_wide: bool) {
        match (self.is_flexible(), is_wide) {
            (true, _) => put_uvarint(&mut self.out, n as u64 + 1),
            (_, true) => self.out.extend((n as i32).to_be_bytes()),
            (_, false) => self.out.extend((n as i16).to_be_bytes()),
        }
    }

    /// `path`: the way from here to the long list, if it is below. `n`: the number of the item in that list.
    fn fields(&mut self, fields: &'static [Field], path: Option<&[&str]>, n: usize) {
        let version = self.shape.version;
        for f in fields.iter().filter(|f| f.versions.contains(version) && !f.tagged(version)) {
            let below = path.and_then(|path| path.split_first()).filter(|(name, _)| **name == f.name);
            self.value(f, &f.ty, below.map(|(_, rest)| rest), n);
        }
        self.out.extend(self.is_flexible().then_some(0));
    }

    fn text(&self, f: &Field, n: usize) -> String {
        let padded = |len: usize| {
            let head = format!("shop-{n}-");
            let filling = "x".repeat(len - head.len());
            head + &filling
        };
        let is_in_long_list = matches!(self.shape.list.last(), Some(&"Entity" | &"Components"));
        match self.shape.names {
            // A quota's entity of a made-up type would be refused before its name and its keys are read.
            _ if f.name == "EntityType" && !is_in_long_list => "user".into(),
            // Members of share groups and streams groups choose their ids, and are refused with a long one or none.
            _ if f.name == "MemberId" && self.shape.api.key >= 76 && self.shape.names != Names::Longest => {
                "member".into()
            }
            Names::Longest => padded(i16::MAX as usize),
            Names::Unknown => padded(TOPIC_NAME_MAX),
            // The known groups are classic ones, and must stay so.
            _ if f.name == "GroupId" && self.shape.api.key == 88 => "shop-streams".into(),
            _ if f.name == "GroupId" && self.shape.api.key >= 76 => format!("shop-share-{n}"),
            // With a member's id, no request would get as far as the group.
            _ if ["MemberId", "GroupInstanceId"].contains(&f.name.as_str())
                && self.shape.list != ["Members"] =>
            {
                String::new()
            }
            Names::Same => "shop-0".into(),
            Names::Different => format!("shop-{n}"),
        }
    }

    /// Numbers with which a request gets as far as it can.
    fn number(&self, f: &Field, n: usize) -> i64 {
        let (name, names) = (f.name.as_str(), self.shape.names);
        match name {
            "Partition" | "PartitionIndex" | "Index" | "Partitions" | "PartitionIndexes"
            | "ProducerIdFilters" => {
                if names == Names::Same {
                    0
                } else {
                    n as i64
                }
            }
            "ResourceType" if names == Names::Unknown => 32,
            "ResourceType" => 2,
            "Acks" | "ReplicaId" | "Timestamp" | "GenerationIdOrMemberEpoch" | "GenerationId" => -1,
            "NumPartitions" | "Count" => 10_000,
            "ReplicationFactor" | "BrokerIds" | "Replicas" | "MinBytes" | "MaxRecords" => 1,
            "SessionEpoch" => 0,
            _ if name.ends_with("TimeoutMs") => 10_000,
            _ if name.ends_with("MaxBytes") => i32::MAX.into(),
            _ => f.default.as_deref().and_then(|d| d.parse().ok()).unwrap_or(0),
        }
    }

    fn value(&mut self, f: &'static Field, ty: &'static Type, path: Option<&[&str]>, n: usize) {
        let number =
            if matches!(ty, Type::Array(_) | Type::Struct(_) | Type::String) { 0 } else { self.number(f, n) };
        let mut int = |size: usize| self.out.extend(&number.to_be_bytes()[8 - size..]);
        match ty {
            Type::Int8 => int(1),
            Type::Int16 | Type::Uint16 => int(2),
            Type::Int32 | Type::Uint32 => int(4),
            Type::Int64 | Type::Float64 => int(8),
            // So all that can be included is, and ten thousand topics are only rehearsed.
            Type::Bool => {
                self.out.push(u8::from(!["AllowAutoTopicCreation", "IsRenewAck"].contains(&f.name.as_str())))
            }
            Type::Uuid => match self.shape.names {
                Names::Same | Names::Different => self.out.extend(self.id.0),
                Names::Unknown => self.out.extend((n as u128 + 1).to_be_bytes()),
                Names::Longest => self.out.extend([0; 16]),
            },
            Type::String | Type::Bytes => {
                let text = self.text(f, n);
                self.length(text.len(), *ty == Type::Bytes);
                self.out.extend(text.as_bytes());
            }
            Type::Records => {
                self.length(self.batch.len(), true);
                self.out.extend(&self.batch);
            }
            Type::Array(item) if path == Some(&[]) => {
                self.length(self.count, true);
                (0..self.count).for_each(|n| self.value(f, item, None, n));
            }
            // A made-up config or assignment would have its topic refused at once.
            Type::Array(_) if path.is_none() && f.is_detail() && self.shape.names != Names::Unknown => {
                self.length(0, true)
            }
            // A member that joins a streams group, or opens a share session, is refused if it has any of these.
            Type::Array(_) if path.is_none() && EMPTY_AT_FIRST.contains(&f.name.as_str()) => {
                self.length(0, true)
            }
            Type::Array(item) => {
                self.length(1, true);
                self.value(f, item, path, n);
            }
            Type::Struct(name) => {
                self.out.extend((*ty == f.ty && f.nullable.contains(self.shape.version)).then_some(1));
                self.fields(self.m.fields_of(name).unwrap(), path, n);
            }
        }
    }
}
