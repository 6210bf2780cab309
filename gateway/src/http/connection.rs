//! One HTTP connection of a caller: how long it may wait for a request, and how long a request may take to arrive.
//!
//! hyper has one timeout for both. Load balancers keep idle connections for a minute or more. If the gateway's idle timeout is
//! shorter, they may send a request on a connection that the gateway has just closed.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use holdfast_tls::Connection;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};

/// The first bytes of a client that uses HTTP/2 without negotiation (prior knowledge).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";

/// What the gateway tells such a client. Libraries show this text.
const NO_HTTP2: &[u8] = b"this port speaks HTTP/1.1, not HTTP/2";

/// What happens on a connection, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The head of a request is arriving. A new connection begins like this.
    Arriving(Instant),
    /// A request is being answered.
    Answering,
    /// A request is being answered, but the caller has stopped reading. hyper then does not poll the response body, so
    /// only closing the connection can end the response.
    Unread(Instant),
    /// The last answer is over, except for bytes that the caller has not taken yet.
    Idle(Instant),
}

/// The phase of one connection. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Phases(Arc<Mutex<Phase>>);

impl Phases {
    pub(crate) fn new() -> Self {
        Phases(Arc::new(Mutex::new(Phase::Arriving(Instant::now()))))
    }

    /// Notes that a request is being answered, until the result is dropped.
    pub(crate) fn begin_answer(&self) -> AnswerGuard {
        *self.0.lock() = Phase::Answering;
        AnswerGuard(self.clone())
    }

    /// Completes when the connection has to be closed.
    pub(crate) async fn wait_until_overdue(self, arrival: Duration, idle: Duration, unread: Duration) {
        loop {
            let now = Instant::now();
            // A phase that begins later cannot be overdue before this time. So no change of the phase has to wake the task.
            let next_check = now + arrival.min(idle).min(unread);
            let until = match *self.0.lock() {
                Phase::Arriving(since) => since + arrival,
                Phase::Idle(since) => since + idle,
                Phase::Unread(since) => since + unread,
                Phase::Answering => now + arrival.max(idle),
            };
            if until <= now {
                return;
            }
            sleep_until(until.min(next_check)).await;
        }
    }

    /// Notes that the bytes since the last answer were only the rest of its request.
    pub(super) fn end_arrival(&self) {
        let mut phase = self.0.lock();
        if matches!(*phase, Phase::Arriving(_)) {
            *phase = Phase::Idle(Instant::now());
        }
    }

    /// `is_taken` is false if the write has to wait because the caller does not read.
    fn note_write(&self, is_taken: bool) {
        let mut phase = self.0.lock();
        *phase = match (*phase, is_taken) {
            (Phase::Idle(_), true) => Phase::Idle(Instant::now()),
            (Phase::Unread(_), true) => Phase::Answering,
            (Phase::Answering, false) => Phase::Unread(Instant::now()),
            (same, _) => same,
        };
    }

    /// If the connection is idle, changes its phase to the result of `next`.
    fn change_if_idle(&self, next: impl FnOnce(Instant) -> Phase) {
        let mut phase = self.0.lock();
        if matches!(*phase, Phase::Idle(_)) {
            *phase = next(Instant::now());
        }
    }
}

/// Keeps a connection in the phase of answering.
#[derive(Debug)]
pub(crate) struct AnswerGuard(Phases);

impl Drop for AnswerGuard {
    fn drop(&mut self) {
        *self.0.0.lock() = Phase::Idle(Instant::now());
    }
}

/// The body of an answer. The request is being answered until hyper has taken all of it.
pub(crate) struct AnswerBody {
    pub(crate) body: axum::body::Body,
    pub(crate) _answering: AnswerGuard,
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The byte stream of a connection. Records when bytes are read and written.
pub(crate) struct Stream {
    stream: Connection,
    phases: Phases,
    has_begun: bool,
}

impl Stream {
    pub(crate) fn new(stream: Connection, phases: Phases) -> Self {
        Stream { stream, phases, has_begun: false }
    }

    fn record_arrival(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        self.phases.change_if_idle(Phase::Arriving);
        if !std::mem::replace(&mut self.has_begun, true) && bytes.starts_with(HTTP2_PREFACE) {
            tracing::debug!("a caller speaks HTTP/2, which this port does not support");
            // Nothing was sent yet, so there is room for some bytes. hyper closes the connection after this. With TLS, the handshake
            // has told the client already.
            let _ = self.stream.as_plain().map(|stream| stream.try_write(&http2_refusal()));
        }
    }
}

/// The answer to a client that speaks HTTP/2: empty settings, then GOAWAY with HTTP_1_1_REQUIRED (RFC 9113, 6.8 and 7).
fn http2_refusal() -> Vec<u8> {
    // A frame header has the payload length (3 bytes), the type, the flags and the stream id (4 bytes). Type 4 is
    // SETTINGS, and type 7 is GOAWAY.
    let mut frames = vec![0, 0, 0, 4, 0, 0, 0, 0, 0];
    frames.extend([0, 0, 8 + NO_HTTP2.len() as u8, 7, 0, 0, 0, 0, 0]);
    // The payload of GOAWAY: the last stream id, the error code, and then a message.
    frames.extend([0, 0, 0, 0, 0, 0, 0, 0xd]);
    frames.extend(NO_HTTP2);
    frames
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.record_arrival(&buffer.filled()[before..]);
        read
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.phases.note_write(written.is_ready());
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.phases.note_write(written.is_ready());
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
