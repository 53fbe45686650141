//! The bounds that no flag changes. docs/reference/limits.md lists them.

/// The text of a statement, and the message with its parameters.
pub const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// A message before the login.
pub const STARTUP_BYTES_MAX: usize = 10_000;
/// A password, which may be a token with many claims.
pub const PASSWORD_BYTES_MAX: usize = 16_000;
pub const TOKENS_MAX: usize = 200_000;
/// Operators in a row, as in `a OR b OR c`, because the parser makes a tree of this depth.
pub const CHAIN_MAX: usize = 10_000;
/// Brackets, subqueries and other expressions inside each other.
pub const NESTING_MAX: usize = 64;
/// The depth and the nodes of an expression, once views and subqueries are put into it.
pub const EXPRESSION_DEPTH_MAX: usize = 200;
pub const EXPRESSION_NODES_MAX: usize = 100_000;
/// All constants of a plan together.
pub const CONSTANT_BYTES_MAX: usize = 32 << 20;
/// Rows inside each other, as values. Each level doubles the quotes in their text.
pub const ROW_DEPTH_MAX: usize = 6;
/// Tables, subqueries and windows of a query, with those of its views.
pub const RELATIONS_MAX: usize = 256;
pub const COLUMNS_MAX: usize = 1_664;
pub const GROUPING_SETS_MAX: usize = 32;
/// A value that a function makes, and all that it makes for one batch of rows.
pub const VALUE_BYTES_MAX: usize = 64 << 20;
pub const ROW_BYTES_MAX: usize = 64 << 20;
/// Batches have fewer rows if they would be larger than this.
pub const BATCH_BYTES: usize = 8 << 20;

pub const CONNECTIONS_MAX: usize = 256;
/// Beyond those, for super users.
pub const RESERVED_CONNECTIONS: usize = 16;
/// The savepoints of a transaction, and its statements that wait for its end.
pub const SAVEPOINTS_MAX: usize = 1_000;
pub const PENDING_EDITS_MAX: usize = 1_000;
/// Views, tables and schemas: of the cluster, and the temporary ones of a session.
pub const OBJECTS_MAX: usize = 1_000;
pub const TEMPORARY_MAX: usize = 100;
/// Queries that wait for their turn.
pub const WAITING_MAX: usize = 64;
/// The prepared statements, their text and the cursors of one connection.
pub const PREPARED_MAX: usize = 1_000;
pub const PREPARED_BYTES_MAX: usize = 8 << 20;
pub const CURSORS_MAX: usize = 16;
pub const LOGIN_MS_MAX: u64 = 30_000;

/// The parser and DataFusion recurse as deep as the bounds above let them. Unoptimised code has far larger frames.
pub const STACK_BYTES: usize = if cfg!(debug_assertions) { 64 << 20 } else { 16 << 20 };
