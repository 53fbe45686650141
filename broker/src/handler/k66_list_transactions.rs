//! ListTransactions (66), versions 0-2. Transactional ids by state, producer id, age (KIP-994) and pattern (KIP-1152).
//!
//! Like Kafka: states that it does not know come back as such. The pattern must match the whole id.

use crate::broker::Broker;
use crate::dispatch::Head;
use crate::limits;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::transactions::{self, TxnFilter, TxnState};
use protocol::message::k66_list_transactions::response::TransactionState;
use protocol::message::k66_list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

/// Bytes that a pattern may compile to.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

fn pattern(text: Option<&Str>) -> Result<Option<regex::Regex>, ErrorCode> {
    let Some(text) = text.filter(|t| !t.is_empty()) else { return Ok(None) };
    if text.len() > limits::TRANSACTIONAL_ID_MAX {
        return Err(ErrorCode::INVALID_REGULAR_EXPRESSION);
    }
    let built = regex::RegexBuilder::new(&format!("^(?:{text})$")).size_limit(PATTERN_BYTES_MAX).build();
    built.map(Some).map_err(|_| ErrorCode::INVALID_REGULAR_EXPRESSION)
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ListTransactionsRequest,
) -> Report<ListTransactionsResponse> {
    let state_of = |name: &Str| TxnState::ALL.into_iter().find(|s| *name == s.name());
    let known: Vec<TxnState> =
        TxnState::ALL.into_iter().filter(|s| q.state_filters.iter().any(|name| *name == s.name())).collect();
    let unknown_state_filters: Vec<Str> =
        q.state_filters.iter().filter(|n| state_of(n).is_none()).cloned().collect();
    let response = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
    // Only unknown states: nothing is in one.
    if known.is_empty() && !q.state_filters.is_empty() {
        return Ok(response.into());
    }
    let id_pattern = match pattern(q.transactional_id_pattern.as_ref()) {
        Ok(p) => p,
        Err(e) => return Ok(ListTransactionsResponse { error_code: e.0, ..response }.into()),
    };
    let filter = TxnFilter {
        states: known,
        producer_ids: q.producer_id_filters,
        older_than_ms: q.duration_filter,
        id_pattern,
    };
    let all = match head.checked(transactions::list(&broker, filter, head.reply_room()).await)? {
        Ok(all) => all,
        Err(e) => return Ok(ListTransactionsResponse { error_code: e.0, ..response }.into()),
    };
    let (access, mut states) = (head.access(&broker).quiet(), Items::new(&head));
    for v in all.into_iter().filter(|v| access.transactional_id(Op::Describe, &v.id).is_ok()) {
        states.push(&TransactionState {
            producer_id: v.txn.producer_id,
            transaction_state: Str::from_static(v.txn.state.name()),
            transactional_id: Str::from(v.id),
        })?;
    }
    Ok(states.within(response))
}
