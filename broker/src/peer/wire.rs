//! Kafka's frames on a connection between two brokers, for both of its ends.
//!
//! Invariants:
//! - Queued output is written while waiting for the next frame, so the two ends cannot deadlock.
//! - Cancelling that wait loses nothing.
//! - Slices of the log are not copied, except to encrypt them.

use crate::clock::Clock;
use crate::limits;
use crate::net::out::{Answer, Out};
use crate::net::transport::{Transport, unpace_loopback};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::Message;
use protocol::api::{self, Api};
use protocol::message::header::{RequestHeader, ResponseHeader};
use protocol::primitive::{Reader, Writer};
use raft::Socket;
use replica::direct_receive::{IncomingResponse, Room};
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};

/// Largest frame of a request: a fetch that names every partition of a cluster fits.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// Largest frame of a response: the largest batch that a producer can send fits, in addition to a full response of others.
const ANSWER_BYTES_MAX: usize = 1 << 30;
/// The buffer grows in steps of at most this size, or of what has already arrived. A larger buffer is not kept after its frame.
const BUFFER_BYTES_KEPT: usize = 16 << 20;

const _: () = assert!(2 * limits::REQUEST_BYTES_CEILING < ANSWER_BYTES_MAX);

/// The other end broke the protocol.
pub fn invalid(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

/// An API in one of its versions.
#[derive(Clone, Copy)]
pub struct Form {
    pub api: Api,
    pub version: i16,
}

impl Form {
    /// Fails if brokers do not serve it.
    pub fn new(key: i16, version: i16) -> io::Result<Form> {
        let api = api::served(key).filter(|a| a.supports(version));
        let api = api.ok_or_else(|| invalid(format!("API key {key} is not served in version {version}")))?;
        Ok(Form { api, version })
    }

    /// The whole frame of a request, with its length.
    pub fn request(&self, correlation: i32, message: &impl Message) -> BytesMut {
        let (mut frame, mut gaps) = (BytesMut::with_capacity(256), Vec::new());
        let mut w = Writer::new(&mut frame, &mut gaps);
        w.i32(0);
        let header = RequestHeader {
            request_api_key: self.api.key,
            request_api_version: self.version,
            correlation_id: correlation,
            client_id: None,
        };
        header.encode(&mut w, self.api.request_header_version(self.version));
        message.encode(&mut w, self.version);
        if let Some((len, rest)) = frame.split_first_chunk_mut() {
            *len = (rest.len() as i32).to_be_bytes();
        }
        frame
    }

    /// The correlation id and the message of a request, which must be of this form.
    pub fn read_request<Q: Message>(&self, frame: &Bytes) -> io::Result<(i32, Q)> {
        let mut r = Reader::new(frame);
        let h = self.api.read_header(&mut r, self.version).map_err(invalid)?;
        if (h.request_api_key, h.request_api_version) != (self.api.key, self.version) {
            return Err(invalid(format!("only {} version {} is served here", self.api.name, self.version)));
        }
        Ok((h.correlation_id, Q::decode(&mut r, self.version).map_err(invalid)?))
    }

    /// The message of a response, which must belong to the request `correlation`.
    pub fn read_answer<A: Message>(&self, correlation: i32, frame: &Bytes) -> io::Result<A> {
        let mut r = Reader::new(frame);
        let h = ResponseHeader::decode(&mut r, self.answer_header()).map_err(invalid)?;
        if h.correlation_id != correlation {
            return Err(invalid("an answer belongs to no request"));
        }
        A::decode(&mut r, self.version).map_err(invalid)
    }

    /// The version of a response's header.
    pub fn answer_header(&self) -> i16 {
        self.api.response_header_version(self.version)
    }
}

pub struct Wire {
    transport: Transport,
    input: BytesMut,
    /// Output queued here is sent during `next`.
    pub out: Out,
    /// This is the serving end: it reads no further request while too many bytes of its responses are unsent.
    serves: bool,
    clock: Clock,
    heard_ms: i64,
}

impl Wire {
    /// The end that dialled.
    pub fn asking(socket: Socket, clock: Clock) -> Wire {
        Wire {
            transport: match socket.tls {
                Some(session) => Transport::tls(socket.tcp, *session),
                None => Transport::Plain(socket.tcp),
            },
            input: BytesMut::new(),
            out: Out::default(),
            serves: false,
            clock,
            heard_ms: clock.mono_ms(),
        }
    }

    /// The end that was dialled.
    pub fn serving(socket: Socket, clock: Clock) -> Wire {
        unpace_loopback(&socket.tcp);
        Wire { serves: true, ..Wire::asking(socket, clock) }
    }

    /// When the last bytes came, on the monotonic clock.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    fn unsent(&self) -> usize {
        self.out.len() + self.transport.unsent()
    }

    /// True while so much is unsent that nothing more should be queued.
    pub fn is_clogged(&self) -> bool {
        self.unsent() >= limits::UNSENT_BYTES_MAX
    }

    /// Queues a frame that `Form::request` made.
    pub fn send(&mut self, frame: BytesMut) {
        self.out.append(Answer { head: frame, ..Answer::default() });
    }

    /// The next frame without its length. The end of the stream is an error.
    pub async fn next(&mut self) -> io::Result<Bytes> {
        poll_fn(|cx| self.poll_next(cx, None)).await
    }

    /// Like `next`, for a fetch response, without the records that `incoming` receives directly. After a cancelled wait, call it
    /// again with the same `incoming`.
    pub async fn next_fetched(&mut self, incoming: &mut IncomingResponse<'_>) -> io::Result<Bytes> {
        poll_fn(|cx| self.poll_next(cx, Some(incoming))).await
    }

    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        mut incoming: Option<&mut IncomingResponse<'_>>,
    ) -> Poll<io::Result<Bytes>> {
        while self.unsent() > 0 && self.transport.poll_write(cx, &mut self.out)?.is_ready() {}
        if self.serves && self.is_clogged() {
            return Poll::Pending;
        }
        loop {
            let mut room = usize::MAX;
            if let Some(incoming) = &mut incoming {
                // Check the frame's length first, because `incoming` shortens the frame.
                self.frame_len()?;
                match incoming.room(&mut self.input) {
                    Room::Input(bytes) => room = bytes,
                    Room::Apart(mut into) => {
                        let bytes = ready!(self.transport.poll_read(cx, &mut into))?;
                        incoming.received(self.heard(bytes)?);
                        continue;
                    }
                }
            }
            let whole = 4 + self.frame_len()?.unwrap_or(0);
            let lacking = whole.saturating_sub(self.input.len());
            if lacking == 0 {
                self.input.advance(4);
                let frame = self.input.split_to(whole - 4).freeze();
                if whole > BUFFER_BYTES_KEPT {
                    self.input = BytesMut::from(&*self.input);
                }
                return Poll::Ready(Ok(frame));
            }
            if self.input.is_empty() {
                // Back to the buffer's start, because a frame that began near its end would have to be moved there.
                let _is_at_start = self.input.try_reclaim(self.input.capacity() + 1);
            }
            let most = self.input.len().max(BUFFER_BYTES_KEPT);
            self.input.reserve(if self.input.is_empty() { limits::READ_CHUNK } else { lacking.min(most) });
            let bytes = ready!(self.transport.poll_read(cx, &mut (&mut self.input).limit(room)))?;
            self.heard(bytes)?;
        }
    }

    /// Records a read of so many bytes. Zero means the end of the stream.
    fn heard(&mut self, bytes: usize) -> io::Result<usize> {
        if bytes == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed"));
        }
        self.heard_ms = self.clock.mono_ms();
        Ok(bytes)
    }

    /// The length of the frame at the front, once that has arrived.
    fn frame_len(&self) -> io::Result<Option<usize>> {
        let most = if self.serves { REQUEST_BYTES_MAX } else { ANSWER_BYTES_MAX };
        match self.input.first_chunk().map(|len| u32::from_be_bytes(*len) as usize) {
            Some(len) if len > most => Err(invalid(format!("a frame has {len} bytes, {most} are allowed"))),
            len => Ok(len),
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use protocol::message::k01_fetch::FetchRequest;

    /// Both ends of one connection: the asking one first.
    pub async fn pair(clock: Clock) -> (Wire, Wire) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialled = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let plain = |tcp| Socket { tcp, tls: None };
        (Wire::asking(plain(dialled), clock), Wire::serving(plain(listener.accept().await.unwrap().0), clock))
    }

    async fn carried(from: &mut Wire, to: &mut Wire) -> io::Result<Bytes> {
        tokio::select! {
            frame = to.next() => frame,
            other = from.next() => panic!("nothing was sent this way: {other:?}"),
        }
    }

    #[tokio::test]
    async fn frames_of_any_size_arrive_whole_and_in_order() {
        let (mut asking, mut serving) = pair(Clock::new()).await;
        let bodies = [0, 5, BUFFER_BYTES_KEPT + 3, 1, 70_000].map(|len| vec![len as u8; len]);
        for body in &bodies {
            asking.send(BytesMut::from(&[&(body.len() as u32).to_be_bytes()[..], body].concat()[..]));
        }
        for body in &bodies {
            assert!(carried(&mut asking, &mut serving).await.unwrap() == *body, "{} bytes", body.len());
        }
        assert!(serving.input.capacity() < BUFFER_BYTES_KEPT);
        drop(asking);
        assert_eq!(serving.next().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn each_frame_is_read_to_the_start_of_the_buffer_once_the_one_before_is_dropped() {
        let (mut asking, mut serving) = pair(Clock::new()).await;
        let mut places = Vec::new();
        for len in [1_000_000u32, 300_000, 300_000, 900_000] {
            asking.send(BytesMut::from(&[&len.to_be_bytes()[..], &vec![7; len as usize]].concat()[..]));
            places.push(carried(&mut asking, &mut serving).await.unwrap().as_ptr());
        }
        assert_eq!(places, [places[0]; 4]);
    }

    #[tokio::test]
    async fn a_length_above_the_bound_is_refused_before_room_is_made() {
        let (mut asking, mut serving) = pair(Clock::new()).await;
        asking.send(BytesMut::from(&(REQUEST_BYTES_MAX as u32 + 1).to_be_bytes()[..]));
        assert_eq!(carried(&mut asking, &mut serving).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert!(serving.input.capacity() <= limits::READ_CHUNK);
    }

    #[test]
    fn a_request_is_read_only_in_the_expected_form() {
        let form = Form::new(1, 17).unwrap();
        let request = FetchRequest { max_wait_ms: 9, ..Default::default() };
        let frame = form.request(7, &request).freeze().slice(4..);
        assert_eq!(form.read_request(&frame).unwrap(), (7, request));
        assert!(Form::new(1, 16).unwrap().read_request::<FetchRequest>(&frame).is_err());
        assert!(Form::new(1, 99).is_err());
    }
}
