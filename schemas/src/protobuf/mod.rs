//! Protobuf schemas, from their text or from a descriptor. `protox` compiles them, `print` writes them as text, `compare` has
//! the rules of compatibility, and `read` decodes values by a `plan`.

mod built_in;
pub mod compare;
mod plan;
mod print;
pub mod read;
mod survey;

use crate::frame::{varint, zigzag};
use crate::schema::{Body, Root, Schema, Source};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use plan::Plan;
use print::Form;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{Cardinality, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};
use protox::file::{File, FileResolver, GoogleFileResolver};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use survey::Survey;

/// The name of the schema's own file, as in Confluent's descriptors.
const OWN: &str = "default";
/// The most levels of brackets and of messages, because the compiler recurses.
const LEVELS_MAX: usize = 32;
/// The longest package name and the longest other name. The compiler keeps the full name of everything.
const NAME_BYTES_MAX: usize = 256;
const META: &str = "confluent/meta.proto";
const NO_MESSAGE: &str = "its schema has no such message";

pub struct Protobuf {
    file: FileDescriptor,
    /// The full names of the messages for entries of maps that were given as messages, as a descriptor gives all.
    entries: BTreeSet<String>,
    pub plan: Plan,
    /// The file's messages by their places, and in the order of their full names.
    by_path: BTreeMap<Vec<i64>, Root>,
    by_name: Vec<(String, Root)>,
}

impl Protobuf {
    /// With `normalize`, fields and imports are sorted, and every map is a `map<>`.
    pub fn text(&self, normalize: bool) -> String {
        print::file(&self.file, if normalize { Form::Normal } else { Form::Given(&self.entries) })
    }

    pub fn identity(&self, normalize: bool) -> String {
        print::file(&self.file, if normalize { Form::Normal } else { Form::Identity })
    }

    /// Without the positions of its parts in the text, which would triple its size.
    pub fn descriptor(&self) -> String {
        let (bytes, kind) = (self.file.encode_to_vec(), self.file.file_descriptor_proto().descriptor());
        let bare = DynamicMessage::decode(kind, bytes.as_slice()).map(|mut file| {
            file.clear_field_by_name("source_code_info");
            file.encode_to_vec()
        });
        BASE64.encode(bare.unwrap_or(bytes))
    }

    pub fn names(&self) -> Vec<String> {
        self.by_name.iter().map(|(name, _)| name.clone()).collect()
    }

    /// The message with this name, with or without its package; the first one if the name is empty.
    pub fn named(&self, name: &str) -> Result<Root, String> {
        let full = format!("{}.{name}", self.file.package_name());
        let found = match name {
            "" => self.by_path.values().next(),
            _ => self.by_name.iter().find(|(known, _)| known == name || *known == full).map(|(_, root)| root),
        };
        found.copied().ok_or_else(|| format!("its schema has no message {name}"))
    }

    /// Reads the place of a message as Confluent's serializers write it.
    pub fn at_path(&self, bytes: &mut &[u8]) -> Result<Root, &'static str> {
        let mut path = [0; LEVELS_MAX];
        let count = usize::try_from(zigzag(varint(bytes)?)).map_err(|_| NO_MESSAGE)?;
        for index in path.get_mut(..count).ok_or(NO_MESSAGE)? {
            *index = zigzag(varint(bytes)?);
        }
        path.get(..count.max(1)).and_then(|path| self.by_path.get(path)).copied().ok_or(NO_MESSAGE)
    }

    /// The same before a value. The client of KafkaJS writes no indexes, which is clear enough if there is only one outer message:
    /// a field's key is at least 8, and as a count that would be four levels.
    pub fn at_start(&self, bytes: &mut &[u8]) -> Result<Root, &'static str> {
        let all = *bytes;
        self.at_path(bytes).or_else(|why| {
            let has_none =
                all.first().is_none_or(|first| *first >= 8) && !self.by_path.contains_key(&[1][..]);
            *bytes = all;
            self.by_path.get(&[0][..]).filter(|_| has_none).copied().ok_or(why)
        })
    }

    /// Reads the number of a message as Glue's serializer writes it.
    pub fn at_rank(&self, bytes: &mut &[u8]) -> Result<Root, &'static str> {
        let rank = usize::try_from(varint(bytes)?).ok();
        rank.and_then(|rank| self.by_name.get(rank)).map(|(_, root)| *root).ok_or(NO_MESSAGE)
    }

    /// Gives messages the places that are still free. Those of entries of maps are counted only if `counts` says so.
    fn index(&mut self, path: &[i64], messages: Vec<MessageDescriptor>, counts: &dyn Fn(&str) -> bool) {
        let counted = messages.iter().filter(|m| !m.is_map_entry() || counts(m.full_name()));
        for (place, m) in (0..).zip(counted).filter(|(_, m)| !m.is_map_entry()) {
            let own = [path, &[place]].concat();
            self.index(&own, m.child_messages().collect(), counts);
            self.by_path.entry(own).or_insert(self.plan.root(m));
        }
    }
}

/// Adds the full names of the messages that have `option map_entry` in their text, or with `all` of any entries of maps. Only those
/// count that come before another message, whose place they change. `protoc` refuses the option, so the others become `map<>`.
fn given_entries(messages: &[DescriptorProto], scope: &str, all: bool, into: &mut BTreeSet<String>) {
    let mut has_later = false;
    for m in messages.iter().rev() {
        let name = if scope.is_empty() { m.name().into() } else { format!("{scope}.{}", m.name()) };
        given_entries(&m.nested_type, &name, all, into);
        let mut parts = m
            .options
            .iter()
            .flat_map(|options| &options.uninterpreted_option)
            .flat_map(|option| &option.name);
        let (is_spelled, is_entry) = (
            parts.any(|part| part.name_part == "map_entry"),
            m.options.as_ref().is_some_and(|o| o.map_entry()),
        );
        into.extend((has_later && (is_spelled || (all && is_entry))).then_some(name));
        has_later |= !is_spelled && !is_entry;
    }
}

/// How deeply brackets are nested, outside of strings and comments.
fn levels(text: &str) -> usize {
    let (mut rest, mut level, mut most) = (text.as_bytes(), 0_usize, 0);
    while let Some(b) = rest.split_off_first() {
        let end: &[u8] = match (b, rest.first()) {
            (b'/', Some(b'/')) | (b'#', _) => b"\n",
            (b'/', Some(b'*')) => b"*/",
            (b'"' | b'\'', _) => std::slice::from_ref(b),
            _ => {
                level = (level + usize::from(b"{[<".contains(b))).saturating_sub(b"}]>".contains(b).into());
                most = most.max(level);
                continue;
            }
        };
        rest = rest.get(usize::from(*b == b'/')..).unwrap_or_default();
        while !rest.is_empty() && !rest.starts_with(end) {
            rest = rest.get(if end == [*b] && rest.starts_with(b"\\") { 2 } else { 1 }..).unwrap_or_default();
        }
        rest = rest.get(end.len()..).unwrap_or_default();
    }
    most
}

/// Whether no full name in these messages is too long, after a prefix of `before` bytes.
fn are_short(messages: &[DescriptorProto], before: usize) -> bool {
    messages.iter().all(|m| {
        before + m.name().len() <= 2 * NAME_BYTES_MAX
            && are_short(&m.nested_type, before + m.name().len() + 16)
    })
}

/// Adds a string to the fields of an encoded message.
fn push_field(number: u32, text: &str, bytes: &mut Vec<u8>) {
    prost_reflect::prost::encoding::string::encode(number, &text.to_string(), bytes);
}

fn file(name: &str, text: &str) -> Result<File, protox::Error> {
    let refused = |why: &str| protox::Error::new(std::io::Error::other(format!("{name}: {why}")));
    let malformed = |_| refused("it is no text and no descriptor");
    let mut encoded = BASE64.decode(text.trim()).ok();
    let text = &built_in::with_brackets(text.trim_start_matches('\u{feff}'));
    // A later name replaces the descriptor's own.
    encoded.iter_mut().for_each(|bytes| push_field(1, name, bytes));
    let open = |encoded: Option<&[u8]>, text: &str| match encoded {
        Some(bytes) => File::decode_file_descriptor_proto(bytes).map_err(malformed),
        None if levels(text) > LEVELS_MAX => Err(refused("it is nested too deeply")),
        None => File::from_source(name, text),
    };
    let file = open(encoded.as_deref(), text)?;
    let proto = file.file_descriptor_proto();
    let parts = match &encoded {
        Some(bytes) => DynamicMessage::decode(proto.descriptor(), bytes.as_slice()).map_err(malformed)?,
        None => FileDescriptorProto { source_code_info: None, ..proto.clone() }.transcode_to_dynamic(),
    };
    let survey = Survey::of(&parts);
    if let Some(why) = survey.fault.or((!are_short(&proto.message_type, 0)).then_some("a name is too long")) {
        return Err(refused(why));
    }
    // Confluent's converter for Connect uses these options without their import.
    if survey.has_meta && name != META && !proto.dependency.iter().any(|import| import.ends_with(META)) {
        encoded.iter_mut().for_each(|bytes| push_field(3, META, bytes));
        return open(encoded.as_deref(), &format!("{text}\nimport \"{META}\";"));
    }
    Ok(file)
}

struct Files {
    source: Source,
    own: Cell<Option<File>>,
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if name == OWN
            && let Some(own) = self.own.take()
        {
            return Ok(own);
        }
        // The compiler needs its own `descriptor.proto`, and the decoder relies on the fields of the well-known types.
        GoogleFileResolver::new().open_file(name).or_else(|missing| {
            let given =
                self.source.imports.iter().find(|(known, _)| known == name).map(|(_, text)| text.clone());
            file(name, &given.or_else(|| built_in::text(name)).ok_or(missing)?)
        })
    }
}

/// The file, and the entries of maps that it gives as messages.
fn compile(source: &Source) -> Result<(FileDescriptor, BTreeSet<String>), String> {
    // Only its `Debug` form has the line.
    let why = |e: protox::Error| format!("{e:?}").replacen(&format!("{OWN}:"), "line ", 1);
    let (own, mut entries) = (file(OWN, &source.text).map_err(why)?, BTreeSet::new());
    let (proto, is_descriptor) = (own.file_descriptor_proto(), own.source().is_none());
    given_entries(&proto.message_type, proto.package(), is_descriptor, &mut entries);
    let mut compiler =
        protox::Compiler::with_file_resolver(Files { source: source.clone(), own: Cell::new(Some(own)) });
    // In this order, the compiler need not recurse from one reference to the next.
    for name in source.imports.iter().map(|(name, _)| name.as_str()).chain([OWN]) {
        compiler.open_file(name).map_err(why)?;
    }
    let pool = compiler.descriptor_pool();
    let is_pair = |m: &MessageDescriptor| {
        let fields = m.fields().map(|f| (f.number(), f.name().to_string(), f.cardinality()));
        fields
            .eq([(1, "key"), (2, "value")].map(|(number, name)| (number, name.into(), Cardinality::Optional)))
    };
    if let Some(m) = pool.all_messages().find(|m| m.is_map_entry() && !is_pair(m)) {
        return Err(format!(
            "{} is an entry of a map, so it must have just key = 1 and value = 2",
            m.full_name()
        ));
    }
    Ok((pool.get_file_by_name(OWN).ok_or("it has no file")?, entries))
}

pub fn parse(source: &Source) -> Result<Schema, String> {
    let build = || {
        let (file, entries) = compile(source)?;
        let (plan, types) = Plan::of(file.parent_pool());
        let own = file.parent_pool().all_messages().filter(|m| m.parent_file() == file);
        let by_name = own.map(|m| (m.full_name().to_string(), plan.root(&m))).collect();
        let mut protobuf = Protobuf {
            file: file.clone(),
            entries: entries.clone(),
            plan,
            by_path: BTreeMap::new(),
            by_name,
        };
        // Confluent's deserializer counts the messages of the registered text, so that way wins. Serializers count those of their
        // own descriptor, or with `normalize` all but the entries of maps; a place that only they give is understood, too.
        let ways: [&dyn Fn(&str) -> bool; 3] = [&|name| entries.contains(name), &|_| true, &|_| false];
        ways.into_iter().for_each(|counts| protobuf.index(&[], file.messages().collect(), counts));
        protobuf.by_name.sort_by(|a, b| a.0.cmp(&b.0));
        // A descriptor can say what no text can, and only the text is stored.
        if BASE64.decode(source.text.trim()).is_ok() {
            compile(&Source { text: protobuf.text(false), ..source.clone() })?;
        }
        Ok(Schema { body: Body::Protobuf(protobuf), types })
    };
    // The libraries expect descriptors that a compiler has made.
    std::panic::catch_unwind(build).unwrap_or_else(|_| Err("its descriptor is malformed".into()))
}

#[cfg(test)]
mod protobuf_test;
