//! A type-erased `ColumnSource`, so that its users need not be generic.
//!
//! A `ColumnSource` is where a table's typed columns are kept. Every method here only passes its call on.

use super::{ColumnSource, ColumnsChange, PassedPaths, PathTally};
use crate::LakeError;
use crate::columns::shape::KnownColumns;
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;

type AddResult = Result<KnownColumns, LakeError>;

/// `ColumnSource` with boxed futures, which `dyn` needs.
trait DynColumnSource {
    /// All typed columns of the table, and the paths of keys that had values but got none.
    fn columns(&self) -> KnownColumns;
    /// Counts of the table's values that had no column, over all batches.
    fn tally(&self) -> Arc<Mutex<PathTally>>;
    /// Whether rows were committed to the table.
    fn has_rows(&self) -> bool;
    /// Whether a double holds exactly every integer that the column has so far.
    fn is_exact(&self, id: i32) -> LocalBoxFuture<'_, Result<bool, LakeError>>;
    /// Makes the change, unless another writer came first: the table must still have `expected_len` columns, and the
    /// kinds of values that the change begins with. It also records `passed`, the paths that had values but got no
    /// column. Returns the current state, whoever changed it.
    fn add<'a>(
        &'a self,
        expected_len: usize,
        change: ColumnsChange,
        passed: &'a PassedPaths,
    ) -> LocalBoxFuture<'a, AddResult>;
    /// Makes sure that no broker before Lipno's format version 8 will read the table.
    fn upgrade(&self) -> LocalBoxFuture<'_, Result<(), LakeError>>;
    /// Reports how many keys got no column because of the column limit.
    fn crowded(&self, keys: usize);
}

struct DynAdapter<S>(S);

impl<S: ColumnSource + 'static> DynColumnSource for DynAdapter<S> {
    fn columns(&self) -> KnownColumns {
        self.0.columns()
    }

    fn tally(&self) -> Arc<Mutex<PathTally>> {
        self.0.tally()
    }

    fn has_rows(&self) -> bool {
        self.0.has_rows()
    }

    fn is_exact(&self, id: i32) -> LocalBoxFuture<'_, Result<bool, LakeError>> {
        Box::pin(self.0.is_exact(id))
    }

    fn add<'a>(
        &'a self,
        expected_len: usize,
        change: ColumnsChange,
        passed: &'a PassedPaths,
    ) -> LocalBoxFuture<'a, AddResult> {
        Box::pin(self.0.add(expected_len, change, passed))
    }

    fn upgrade(&self) -> LocalBoxFuture<'_, Result<(), LakeError>> {
        Box::pin(self.0.upgrade())
    }

    fn crowded(&self, keys: usize) {
        self.0.crowded(keys);
    }
}

/// A `ColumnSource` of any type, in a box.
pub struct AnyColumnSource(Box<dyn DynColumnSource>);

impl AnyColumnSource {
    pub fn new(source: impl ColumnSource + 'static) -> AnyColumnSource {
        AnyColumnSource(Box::new(DynAdapter(source)))
    }
}

impl ColumnSource for AnyColumnSource {
    fn columns(&self) -> KnownColumns {
        self.0.columns()
    }

    fn tally(&self) -> Arc<Mutex<PathTally>> {
        self.0.tally()
    }

    fn has_rows(&self) -> bool {
        self.0.has_rows()
    }

    async fn is_exact(&self, id: i32) -> Result<bool, LakeError> {
        self.0.is_exact(id).await
    }

    async fn add(&self, expected_len: usize, change: ColumnsChange, passed: &PassedPaths) -> AddResult {
        self.0.add(expected_len, change, passed).await
    }

    async fn upgrade(&self) -> Result<(), LakeError> {
        self.0.upgrade().await
    }

    fn crowded(&self, keys: usize) {
        self.0.crowded(keys);
    }
}
