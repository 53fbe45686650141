//! The HTTP layer under every client of `s3`: it gives each request a deadline and reports the response's status.
//!
//! Invariants:
//! - A request whose response does not begin within the time allowed for its size is abandoned, so that it can be retried.
//! - The status is reported even where the client's error hides it.

use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    SpawnedReqwestConnector,
};
use object_store::{ClientOptions, Error};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

/// The answer to a request must begin within this time; the outcome of one that takes longer is unknown.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest link on which objects still get through.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// How long a request may take that carries so many bytes.
pub(super) fn time_for(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// Reads a body of `bytes` bytes within the time allowed for that size.
pub(super) async fn in_time<T>(
    bytes: u64,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let limit = time_for(bytes);
    tokio::time::timeout(limit, request).await.unwrap_or_else(|_| {
        let why = format!("the answer did not end within {} s", limit.as_secs());
        Err(Error::Generic { store: "S3", source: why.into() })
    })
}

/// Attached to a request; records the status of its last response.
#[derive(Clone, Debug, Default)]
pub(super) struct Told(Arc<AtomicU16>);

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// It was never sent: there was no key to sign it with, or no connection.
    NotSent,
    /// It was sent, and no answer came.
    Nothing,
    Status(u16),
}

impl Told {
    const SENT: u16 = 1;

    pub fn answer(&self) -> Answer {
        match self.0.load(Ordering::Acquire) {
            0 => Answer::NotSent,
            Told::SENT => Answer::Nothing,
            status => Answer::Status(status),
        }
    }

    fn set(&self, value: u16) {
        self.0.store(value, Ordering::Release);
    }
}

#[derive(Debug, thiserror::Error)]
#[error("no answer after {0} s")]
struct Overdue(u64);

#[derive(Debug)]
pub(super) struct Connector(pub SpawnedReqwestConnector);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient, Error> {
        Ok(HttpClient::new(Watched(self.0.connect(options)?)))
    }
}

#[derive(Debug)]
struct Watched(HttpClient);

impl Watched {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let told = request.extensions().get::<Told>().cloned().unwrap_or_default();
        let limit = time_for(request.body().content_length() as u64);
        told.set(Told::SENT);
        let overdue = |_| Err(HttpError::new(HttpErrorKind::Timeout, Overdue(limit.as_secs())));
        let answer = tokio::time::timeout(limit, self.0.execute(request)).await.unwrap_or_else(overdue);
        match &answer {
            Ok(response) => told.set(response.status().as_u16()),
            Err(e) if e.kind() == HttpErrorKind::Connect => told.set(0),
            Err(_) => {}
        }
        answer
    }
}

impl HttpService for Watched {
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'b>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.send(request))
    }
}
