//! Makes committed versions of tables known outside of Lipno's own catalog.

pub(crate) mod version_hint;
