//! Looks at every part of a file before it is compiled, for what the compiler cannot bear or lacks.
//!
//! The compiler recurses into nested options and keeps the full name of everything, so depth and names are bounded. What it may
//! lack is the import of `confluent/meta.proto`, whose options Confluent's converter for Connect uses without one.

use super::{LEVELS_MAX, NAME_BYTES_MAX, bracket_depth};
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::{DynamicMessage, ReflectMessage, Value};

/// The number that Confluent's options have in a descriptor.
const META_NUMBER: u32 = 1088;

#[derive(Default)]
pub struct FileSurvey {
    /// Why the file must not be compiled.
    pub refusal: Option<&'static str>,
    /// An option is one of those in `confluent/meta.proto`.
    pub uses_confluent_meta: bool,
}

impl FileSurvey {
    /// `file` is a `FileDescriptorProto`. Its decoder has bounded its depth.
    pub fn of(file: &DynamicMessage) -> FileSurvey {
        let mut survey = FileSurvey::default();
        survey.visit(file);
        survey
    }

    /// Goes by reflection, so that no kind of declaration is missed.
    fn visit(&mut self, part: &DynamicMessage) {
        let kind = part.descriptor();
        if kind.name() == "UninterpretedOption" {
            return self.visit_option(&part.transcode_to().unwrap_or_default());
        }

        // In a descriptor, an option whose file is not known is an unknown field.
        self.uses_confluent_meta |= kind.name().ends_with("Options")
            && part.unknown_fields().any(|field| field.number() == META_NUMBER);

        let name_field = if kind.name() == "FileDescriptorProto" { "package" } else { "name" };
        for (field, value) in part.fields() {
            match value {
                Value::String(name) if field.name() == name_field && name.len() > NAME_BYTES_MAX => {
                    self.refusal = Some("a name is too long")
                }
                Value::Message(child) => self.visit(child),
                Value::List(items) => {
                    for child in items.iter().filter_map(Value::as_message) {
                        self.visit(child);
                    }
                }
                _ => {}
            }
        }
    }

    fn visit_option(&mut self, option: &UninterpretedOption) {
        let first_part = option.name.first().map_or("", |part| part.name_part.trim_start_matches('.'));
        self.uses_confluent_meta |= first_part.starts_with("confluent.") && first_part.ends_with("_meta");

        // Each part of the name is a level of the value.
        if option.name.len().max(bracket_depth(option.aggregate_value())) > LEVELS_MAX {
            self.refusal = Some("an option is nested too deeply");
        }
    }
}
