//! The jobs that touch every row, as plain functions that return boxed futures.
//!
//! Generic and async functions are compiled in the crate that calls them, which may be hardly optimised. No job here is generic,
//! async or inlined, so all of its work is compiled in this crate. Called by the crate `lake`.

use crate::columns::{AnyColumns, Columns, Observed, Shaper};
use crate::iceberg::manifest::DataFile;
use crate::machine::live::Span;
use crate::pool::StopFlag;
use crate::rewrite::compact::{CompactError, Named};
use crate::rewrite::fill::{FillError, Wanted};
use crate::rewrite::retype::RetypeError;
use crate::store::Store;
use crate::verify::{Partition, Report, Source, VerifyError};
use crate::write::convert::{Attempts, ConvertError, Converted, Range};
use crate::write::live::Encoded;
use crate::write::shared::Many;
use futures::future::{BoxFuture, LocalBoxFuture};
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;

/// See [`crate::write::convert::convert()`].
#[inline(never)]
pub fn convert<'a>(
    range: &'a Range,
    shaper: Shaper<AnyColumns>,
    read: &'a dyn Fn(i64) -> Result<Option<Chunk>, LogError>,
    store: &'a Arc<Store>,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<Converted, ConvertError>> {
    Box::pin(crate::write::convert::convert(range, shaper, read, store, attempts, stop))
}

/// See [`crate::write::shared::convert_many()`].
#[inline(never)]
pub fn convert_many<'a>(
    ranges: &'a [Range],
    shaper: Shaper<AnyColumns>,
    read: &'a dyn Fn(usize, i64) -> Result<Option<Chunk>, LogError>,
    store: &'a Arc<Store>,
    attempts: &'a [Attempts],
    stop: &'a StopFlag,
    now_ms: i64,
) -> LocalBoxFuture<'a, Result<Many, ConvertError>> {
    Box::pin(crate::write::shared::convert_many(ranges, shaper, read, store, attempts, stop, now_ms))
}

/// See [`crate::write::live::encode()`].
#[inline(never)]
pub fn encode_live<'a>(
    topic: TopicId,
    spans: &'a mut [Span],
    shaper: Shaper<AnyColumns>,
    read: &'a dyn Fn(usize, i64) -> Result<Option<Chunk>, LogError>,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<Option<Vec<Encoded>>, ConvertError>> {
    Box::pin(crate::write::live::encode(topic, spans, shaper, read, stop))
}

/// See [`crate::rewrite::retype::retype()`].
#[inline(never)]
pub fn retype<'a>(
    range: &'a Range,
    path: &'a str,
    columns: &'a Columns,
    shaper: Shaper<AnyColumns>,
    store: &'a Arc<Store>,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<Option<Converted>, RetypeError>> {
    Box::pin(crate::rewrite::retype::retype(range, path, columns, shaper, store, attempts, stop))
}

/// See [`crate::rewrite::compact::merge()`].
#[inline(never)]
pub fn merge<'a>(
    store: &'a Arc<Store>,
    topic: TopicId,
    location: &'a str,
    inputs: &'a [Named],
    columns: &'a Columns,
    random: u32,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<DataFile, CompactError>> {
    Box::pin(crate::rewrite::compact::merge(store, topic, location, inputs, columns, random, attempts, stop))
}

/// See [`crate::write::shared::merge()`].
#[inline(never)]
pub fn merge_shared<'a>(
    store: &'a Arc<Store>,
    topic: TopicId,
    location: &'a str,
    inputs: &'a [Named],
    columns: &'a Columns,
    random: u32,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<(DataFile, BTreeSet<String>), CompactError>> {
    Box::pin(crate::write::shared::merge(store, topic, location, inputs, columns, random, attempts, stop))
}

/// See [`crate::write::shared::extract()`].
#[inline(never)]
pub fn extract<'a>(
    store: &'a Arc<Store>,
    topic: TopicId,
    location: &'a str,
    of: &'a Named,
    columns: &'a Columns,
    random: u32,
    attempts: &'a Attempts,
) -> LocalBoxFuture<'a, Result<DataFile, CompactError>> {
    Box::pin(crate::write::shared::extract(store, topic, location, of, columns, random, attempts))
}

/// See [`crate::rewrite::fill::fill()`].
#[inline(never)]
pub fn fill<'a>(
    file: &'a DataFile,
    path: &'a str,
    wanted: &'a Wanted<'_>,
    store: &'a Arc<Store>,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
) -> BoxFuture<'a, Result<(DataFile, Observed), FillError>> {
    Box::pin(crate::rewrite::fill::fill(file, path, wanted, store, attempts, stop))
}

/// See [`crate::verify::verify()`].
#[inline(never)]
pub fn verify<'a>(
    store: &'a Store,
    of: &'a Partition<'_>,
    source: &'a mut dyn Source,
    is_stopped: &'a dyn Fn() -> bool,
    progress: &'a mut dyn FnMut(u64),
) -> LocalBoxFuture<'a, Result<Report, VerifyError>> {
    Box::pin(crate::verify::verify(store, of, source, is_stopped, progress))
}
