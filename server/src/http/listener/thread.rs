//! The thread that serves HTTP, so that a large answer or a request about many tables delays no group heartbeat or lake commit.
//!
//! Started and stopped with the broker; a stop waits for no answer.

use super::connection::{Port, Service};
use lipno_broker::security::tls::Tls;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

pub struct HttpThread {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl HttpThread {
    /// Serves the listeners, which must be non-blocking.
    pub fn start(
        listeners: Vec<std::net::TcpListener>,
        service: Service,
        tls: Option<Arc<Tls>>,
    ) -> io::Result<HttpThread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            runtime.block_on(async {
                let port = Port::new(service, tls);
                let mut served: JoinSet<_> = listeners.into_iter().map(|l| port.clone().accept(l)).collect();
                tokio::select! {
                    // `stop` drops the sender.
                    _ = stopped => {}
                    ended = served.join_next() => tracing::error!("the HTTP listener ended: {ended:?}"),
                }
            });
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new().name("http".into()).spawn(run)?;
        Ok(HttpThread { stop, thread })
    }

    pub fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            tracing::error!("the HTTP thread ended badly");
        }
    }
}
