//! The leader's end of a follower's fetches: the socket and the timer for `replica::session`.
//!
//! Invariant: a fetch counts for a replica and a broker epoch only if the hello proved both.

use super::wire::{Form, Wire, invalid};
use crate::broker::Broker;
use crate::fetch::uncached::{read_once, warm};
use crate::limits;
use crate::net::out::Slices;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::Image;
use protocol::ids::{BrokerId, Uuid};
use protocol::message::k01_fetch::FetchRequest;
use protocol::message::k01_fetch::request::ReplicaState;
use replica::fetcher::{PROMPT_VERSION, VERSION};
use replica::partition::wake::Mailbox;
use replica::session::{Served, Session};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;

/// False if the fetch names another broker, or another incarnation, than the hello of the connection proved.
fn is_proven(image: &Image, follower: BrokerId, incarnation: Uuid, named: &ReplicaState) -> bool {
    // An unknown broker epoch may be newer than the image. It is accepted, because it cannot join an ISR until the image has it.
    let shown = image.brokers.get(&follower).filter(|b| b.epoch == named.replica_epoch);
    named.replica_id == follower.0 && shown.is_none_or(|b| b.incarnation == incarnation)
}

/// Answers one fetch after the other, until the connection fails or has been silent for long.
pub async fn serve(broker: &Broker, follower: BrokerId, incarnation: Uuid, mut wire: Wire) -> io::Result<()> {
    let (plain, prompt) = (Form::new(1, VERSION)?, Form::new(1, PROMPT_VERSION)?);
    let mut form = plain;
    let mailbox = Arc::new(Mailbox::default());
    let mut session = Session::new(broker.replicas.set().clone(), follower, mailbox.clone());
    let mut correlation = 0;
    let mut loads = FuturesUnordered::new();
    loop {
        // Disconnect a silent follower, because unsent slices keep the files of deleted segments open.
        let idle_ms = wire.heard_ms() + limits::IDLE_MS_MAX;
        let due_ms = session.deadline_ms();
        tokio::select! {
            biased;
            frame = wire.next() => {
                let frame = frame?;
                form = if frame.get(2..4) == Some(&PROMPT_VERSION.to_be_bytes()) { prompt } else { plain };
                let request: FetchRequest;
                (correlation, request) = form.read_request(&frame)?;
                if !is_proven(&broker.metadata.image(), follower, incarnation, &request.replica_state) {
                    return Err(invalid("a fetch names another replica than the hello proved"));
                }
                session.begin(broker.clock.now(), &request).map_err(invalid)?;
            }
            () = poll_fn(|cx| mailbox.poll_filled(cx)) => {}
            Some((ticket, records)) = loads.next(), if !loads.is_empty() => session.loaded(ticket, records),
            () = tokio::time::sleep_until(broker.clock.instant(due_ms.unwrap_or(idle_ms))) => {
                if due_ms.is_none() {
                    return Ok(());
                }
            }
        }
        let served = session.poll(broker.clock.now());
        while let Some((ticket, slice, steps)) = session.next_load() {
            // Spawn the read, so that it releases its disk permit even while this task waits for one in `warm`.
            let read = tokio::spawn(read_once(slice, steps));
            loads.push(async move { (ticket, read.await.unwrap_or_else(|e| Err(io::Error::other(e)))) });
        }
        let Some(Served { mut response, slices, is_cold }) = served else { continue };
        let mut slices = Slices::from_vec(slices);
        if is_cold {
            let loaded = warm(&slices).await;
            response.responses.iter_mut().for_each(|t| loaded.refuse_unread(&mut t.partitions));
        }
        wire.out.push(correlation, form.answer_header(), &response, form.version, &mut slices);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_speaks_only_for_who_said_hello() {
        let (former, present) = (Uuid([1; 16]), Uuid([2; 16]));
        let mut image = Image::default();
        image
            .brokers
            .insert(BrokerId(2), metadata::Broker { incarnation: present, epoch: 7, ..Default::default() });
        let proven = |incarnation, replica_id, replica_epoch| {
            is_proven(&image, BrokerId(2), incarnation, &ReplicaState { replica_id, replica_epoch })
        };
        assert!(proven(present, 2, 7));
        assert!(!proven(present, 3, 7), "another broker");
        assert!(!proven(former, 2, 7), "the epoch of another start");
        assert!(proven(Uuid([3; 16]), 2, 8), "a start that the image does not show yet");
    }
}
