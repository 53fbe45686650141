//! Decoders of record values, one for each format. `scan` is the JSON tokenizer.

pub(crate) mod csv;
pub mod json;
pub(crate) mod scan;
