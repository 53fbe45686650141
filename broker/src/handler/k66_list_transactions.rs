//! ListTransactions (66), versions 0-2. Transactional ids by state, producer id, age (KIP-994) and pattern (KIP-1152).
//!
//! Like Kafka: unknown states are returned as unknown. The pattern must match the whole id.

use crate::broker::Broker;
use crate::limits;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::transactions::{self, TxnFilter, TxnState};
use protocol::message::k66_list_transactions::response::TransactionState;
use protocol::message::k66_list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use protocol::{ErrorCode, Str};
use rules::pattern::Pattern;
use std::sync::Arc;

/// Bytes of ids that are matched against a pattern before the handler yields.
const TURN_BYTES: usize = 4096;

fn pattern(text: Option<&Str>) -> Result<Option<Pattern>, ErrorCode> {
    let Some(text) = text else { return Ok(None) };
    let compiled = (text.len() <= limits::TRANSACTIONAL_ID_MAX).then(|| Pattern::new(text).ok()).flatten();
    compiled.map(Some).ok_or(ErrorCode::INVALID_REGULAR_EXPRESSION)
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
    // The filter has only unknown states, so nothing matches.
    if known.is_empty() && !q.state_filters.is_empty() {
        return Ok(response.into());
    }
    let text = q.transactional_id_pattern.as_ref().filter(|t| !t.is_empty());
    if text.is_some() {
        // Ask for room for the compiled pattern. That also moves the matching off the network thread.
        head.need(rules::pattern::COMPILED_BYTES_MAX)?;
    }
    let id_pattern = match pattern(text) {
        Ok(p) => p,
        Err(e) => return Ok(ListTransactionsResponse { error_code: e.0, ..response }.into()),
    };
    let producer_ids = q.producer_id_filters.into_iter().collect();
    let filter = Arc::new(TxnFilter { states: known, producer_ids, older_than_ms: q.duration_filter });
    let (access, mut states) = (head.access(&broker).quiet(), Items::new(&head));
    let (mut after, mut matched) = (None, 0);
    loop {
        let page = match head
            .checked(transactions::list(&broker, filter.clone(), after, head.reply_room()).await)?
        {
            Ok(page) => page,
            Err(e) => return Ok(ListTransactionsResponse { error_code: e.0, ..response }.into()),
        };
        for v in page.items.into_iter().filter(|v| access.transactional_id(Op::Describe, &v.id).is_ok()) {
            if let Some(pattern) = &id_pattern {
                matched += v.id.len();
                if matched >= TURN_BYTES {
                    matched = 0;
                    tokio::task::yield_now().await;
                }
                if !pattern.matches(&v.id) {
                    continue;
                }
            }
            states.push(&TransactionState {
                producer_id: v.txn.producer_id,
                transaction_state: Str::from_static(v.txn.state.name()),
                transactional_id: Str::from(v.id),
            })?;
        }
        after = page.last;
        if after.is_none() {
            return Ok(states.within(response));
        }
    }
}
