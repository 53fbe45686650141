//! The thread `image`, which hands applied images to the broker's listener; that opens and closes logs to match.
//!
//! Invariants:
//! - The listener gets images in order, and skips those that were replaced while it was busy.
//! - Raft never waits for the listener.

use crate::state_store::Applied;
use arc_swap::ArcSwap;
use metadata::image::Image;
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// Called with each new image. It may block, but must not wait for a proposal.
pub type Listener = Arc<dyn Fn(&Arc<Image>) + Send + Sync>;

pub struct Images {
    /// The image that the listener has or had last.
    pub current: Arc<ArcSwap<Image>>,
    /// The image that the listener returned from last.
    pub followed: watch::Receiver<Arc<Image>>,
    /// The number of entries in `followed`.
    end: watch::Receiver<u64>,
}

impl Images {
    /// The thread ends with Raft's state machine.
    pub fn start(mut applied: watch::Receiver<Applied>, listener: Listener) -> io::Result<Images> {
        let current = Arc::new(ArcSwap::from_pointee(Image::default()));
        let (followed, end) = (watch::Sender::new(current.load_full()), watch::Sender::new(0));
        let images =
            Images { current: current.clone(), followed: followed.subscribe(), end: end.subscribe() };
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        std::thread::Builder::new().name("image".into()).spawn(move || {
            loop {
                let next = applied.borrow_and_update().clone();
                if next.image.version != current.load().version {
                    current.store(next.image.clone());
                    listener(&next.image);
                    followed.send_replace(next.image);
                }
                end.send_replace(next.end);
                if runtime.block_on(applied.changed()).is_err() {
                    // Drop the listener first, because it holds the broker's logs open.
                    return drop(listener);
                }
            }
        })?;
        Ok(images)
    }

    /// True if the listener has returned from an image of `end` entries or more.
    pub fn has(&self, end: u64) -> bool {
        *self.end.borrow() >= end
    }

    /// Waits until the listener has returned from an image of `end` entries or more. False if the thread ended before.
    pub async fn reach(&self, end: u64) -> bool {
        self.end.clone().wait_for(|e| *e >= end).await.is_ok()
    }

    pub async fn ended(&self) {
        self.reach(u64::MAX).await;
    }
}
