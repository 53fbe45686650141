//! Two worker threads for slow requests, so that the network threads stay responsive: one for ordinary, one for huge requests.
//!
//! Invariant: a thread starts with its first request and ends with the broker. Called by `dispatch` and by Produce.

use rules::request_memory::ORDINARY_BYTES_MAX;
use std::io;
use std::sync::OnceLock;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

struct Worker {
    runtime: Handle,
    /// The thread ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

fn start(name: &str) -> io::Result<Worker> {
    let ((stop, stopped), (tell, told)) = (oneshot::channel(), std::sync::mpsc::channel());
    // Build the runtime on its own thread, because dropping it here would panic if the thread cannot start.
    std::thread::Builder::new().name(name.into()).spawn(move || {
        match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(tell.send(Ok(runtime.handle().clone())));
                let _ = runtime.block_on(stopped);
                runtime.shutdown_background();
            }
            Err(e) => drop(tell.send(Err(e))),
        }
    })?;
    Ok(Worker { runtime: told.recv().map_err(io::Error::other)??, _stop: stop })
}

#[derive(Default)]
pub struct Workers {
    ordinary: OnceLock<Option<Worker>>,
    huge: OnceLock<Option<Worker>>,
}

impl Workers {
    /// Runs the handler of a request that may take so many bytes.
    pub fn spawn<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Task<T> {
        let (worker, name) = match bytes {
            ..=ORDINARY_BYTES_MAX => (&self.ordinary, "requests-large"),
            _ => (&self.huge, "requests-huge"),
        };
        let failed = |e: &io::Error| tracing::warn!("no thread {name}, so network threads do its work: {e}");
        Task(match worker.get_or_init(|| start(name).inspect_err(failed).ok()) {
            Some(worker) => worker.runtime.spawn(work),
            None => tokio::spawn(work),
        })
    }
}

/// A handler that runs as a separate task.
pub struct Task<T>(pub JoinHandle<T>);

struct Cancel(tokio::task::AbortHandle);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<T> Task<T> {
    /// Waits for the result. The task runs to its end even if this future is dropped.
    pub async fn finished(self) -> T {
        match self.0.await {
            Ok(result) => result,
            Err(e) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
            // Only the end of the runtime cancels it, and that ends the connection, too.
            Err(_) => std::future::pending().await,
        }
    }

    /// Like `finished`, but the task is cancelled if this future is dropped.
    pub fn awaited(self) -> impl Future<Output = T> {
        let cancel = Cancel(self.0.abort_handle());
        async move {
            let _cancel = cancel;
            self.finished().await
        }
    }
}
