//! PostgreSQL's types and single values, with their forms as text, on the wire and in Arrow. Pure.

pub mod binary;
pub mod cast;
pub mod interval;
pub mod json;
pub mod number_template;
pub mod numeric;
pub mod order;
pub mod powers;
pub mod record;
pub mod template;
pub mod text;
pub mod time;
mod ty;
mod value;

pub use ty::{Reg, TYPES, Ty};
pub use value::{Value, array_of};
