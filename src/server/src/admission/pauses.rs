//! Measures how long incoming bytes have waited because the node did not run: it was stopped, swapped out, or busy with one task.
//!
//! The kernel does not say when each byte of a connection arrived. So a listener notices pauses by a timer that fires late, and
//! then asks each socket whether bytes are waiting. Those may have arrived at any time during the pause, and are charged all of it.
//! Uses only this process's monotonic clock, and cannot see a delay before arrival.
//!
//! Invariant: a request is never taken for newer than it is by more than `PAUSE_MS_MIN` of a pause. It may be taken for older, if it
//! arrives on a connection together with bytes that did wait.

use futures_util::Stream;
use futures_util::task::AtomicWaker;
use rejoin_core::limits::{PAUSE_CHECK_MS, PAUSE_MS_MIN};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tonic::{Status, Streaming};

/// Bytes that were read become requests in other tasks. Those have run after so many further checks.
const SETTLING_CHECKS: u64 = 2;

/// Notices the pauses of one thread of a listener. Times are milliseconds since its creation.
#[derive(Debug)]
pub struct PauseWatch {
    created: Instant,
    checked_at: AtomicU64,
    checks: AtomicU64,
    /// The sum of the pauses that have ended.
    paused_ms: AtomicU64,
    sockets: Mutex<Vec<Weak<SocketDelay>>>,
}

/// For how long the bytes of one socket may have waited.
#[derive(Debug)]
pub struct SocketDelay {
    watch: Arc<PauseWatch>,
    reader: AtomicWaker,
    state: Mutex<SocketState>,
}

#[derive(Debug, Default)]
struct SocketState {
    /// When the socket was last asked for waiting bytes.
    probed_at: u64,
    /// The longest pause that has ended since.
    unprobed_ms: u64,
    /// The check until which the bytes that were read last may be on their way to a service.
    settled_at: u64,
    /// Longest pause first, which is also oldest first.
    backlogs: Vec<Backlog>,
}

/// Bytes that waited through a pause.
#[derive(Debug)]
struct Backlog {
    pause_ms: u64,
    unread_bytes: u64,
    settled_at: u64,
}

/// When a request reached the services, and what it had waited by then. Every request has one in its extensions.
#[derive(Debug, Clone)]
pub struct Arrival {
    socket: Arc<SocketDelay>,
    at: Instant,
    delay_ms: u64,
    paused_before_ms: u64,
}

/// The messages of a request stream, each with the milliseconds of pause that it may have waited through.
pub struct DelayedMessages<T> {
    messages: Streaming<T>,
    socket: Arc<SocketDelay>,
    /// The most bytes that the connection reads ahead for one stream.
    window_bytes: usize,
    /// The sum of all pauses when the last message was taken; `None` if the stream has been empty since.
    paused_before_ms: Option<u64>,
    /// The pause that the messages in the stream's buffer have waited through, and the most bytes that they can have.
    buffered: (u64, usize),
}

impl PauseWatch {
    /// The caller must poll [`Self::run`] on that thread.
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            created: Instant::now(),
            checked_at: AtomicU64::new(0),
            checks: AtomicU64::new(0),
            paused_ms: AtomicU64::new(0),
            sockets: Mutex::default(),
        })
    }

    pub async fn run(&self) -> ! {
        loop {
            tokio::time::sleep(Duration::from_millis(PAUSE_CHECK_MS)).await;
            self.check(self.now());
        }
    }

    /// Starts to watch a socket whose waiting bytes, if it has any, have already waited for `waited_ms`.
    pub fn watch(self: &Arc<Self>, waited_ms: u64) -> Arc<SocketDelay> {
        let state = SocketState {
            probed_at: self.now(),
            unprobed_ms: waited_ms,
            // The acceptor reads the first bytes.
            settled_at: self.settled_at(),
            backlogs: Vec::new(),
        };
        let socket = Arc::new(SocketDelay {
            watch: Arc::clone(self),
            reader: AtomicWaker::new(),
            state: Mutex::new(state),
        });
        let mut sockets = lock(&self.sockets);
        if sockets.len() == sockets.capacity() {
            sockets.retain(|socket| socket.strong_count() > 0);
        }
        sockets.push(Arc::downgrade(&socket));
        socket
    }

    fn check(&self, now: u64) {
        let pause_ms = self.open_pause_ms(0, now);
        if pause_ms > 0 {
            // Before `checked_at` moves, so that no socket sees neither the open pause nor the ended one.
            for socket in lock(&self.sockets).iter().filter_map(Weak::upgrade) {
                let mut state = lock(&socket.state);
                state.unprobed_ms = self.unprobed_ms(&state, now);
                drop(state);
                // An idle socket has to be found empty now, or its next request would be charged this pause.
                socket.reader.wake();
            }
        }
        self.checked_at.store(now, SeqCst);
        self.paused_ms.fetch_add(pause_ms, SeqCst);
        self.checks.fetch_add(1, SeqCst);
    }

    fn now(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    /// The part after `since` of a pause that `check` has not seen yet; 0 if there is none.
    fn open_pause_ms(&self, since: u64, now: u64) -> u64 {
        let gap_ms = now.saturating_sub(since.max(self.checked_at.load(SeqCst)));
        if gap_ms > PAUSE_MS_MIN { gap_ms } else { 0 }
    }

    fn unprobed_ms(&self, state: &SocketState, now: u64) -> u64 {
        state
            .unprobed_ms
            .max(self.open_pause_ms(state.probed_at, now))
    }

    /// The sum of all pauses so far.
    fn paused_ms(&self, now: u64) -> u64 {
        self.paused_ms.load(SeqCst) + self.open_pause_ms(0, now)
    }

    fn settled_at(&self) -> u64 {
        self.checks.load(SeqCst) + SETTLING_CHECKS
    }
}

impl SocketDelay {
    /// Takes the longest pause since the last call, or 0; the caller must then look for waiting data. Wakes `reader` after the next
    /// pause.
    pub fn take_pause_ms(&self, reader: &Waker) -> u64 {
        self.reader.register(reader);
        self.take_pause(&mut lock(&self.state))
    }

    /// Call before each read of the socket.
    pub fn before_read(&self, reader: &Waker, socket: &impl AsFd) {
        self.reader.register(reader);
        let mut state = lock(&self.state);
        let pause_ms = self.take_pause(&mut state);
        if pause_ms == 0 {
            return;
        }
        let unread_bytes = unread_bytes(socket);
        if unread_bytes > 0 || self.watch.checks.load(SeqCst) < state.settled_at {
            state.backlogs.retain(|older| older.pause_ms > pause_ms);
            state.backlogs.push(Backlog {
                pause_ms,
                unread_bytes,
                settled_at: self.watch.settled_at(),
            });
        }
    }

    /// Call after each read that returned bytes.
    pub fn after_read(&self, bytes: usize, socket: &impl AsFd) {
        let mut state = lock(&self.state);
        let settled_at = self.watch.settled_at();
        state.settled_at = settled_at;
        for backlog in &mut state.backlogs {
            if backlog.unread_bytes > 0 {
                // TLS returns fewer bytes than it reads, so counting alone would never reach the end.
                let left = backlog.unread_bytes.saturating_sub(bytes as u64);
                backlog.unread_bytes = left.min(unread_bytes(socket));
                backlog.settled_at = settled_at;
            }
        }
    }

    /// Call after each read that found nothing.
    pub fn after_empty_read(&self, socket: &impl AsFd) {
        // TLS may have consumed the backlog for itself.
        for backlog in &mut lock(&self.state).backlogs {
            if backlog.unread_bytes > 0 {
                backlog.unread_bytes = backlog.unread_bytes.min(unread_bytes(socket));
            }
        }
    }

    /// The arrival of a request that reaches the services now.
    pub fn arrival(self: Arc<Self>) -> Arrival {
        let at = Instant::now();
        let now = at.duration_since(self.watch.created).as_millis() as u64;
        Arrival {
            at,
            paused_before_ms: self.watch.paused_ms(now),
            delay_ms: self.delay_ms(now),
            socket: self,
        }
    }

    fn take_pause(&self, state: &mut SocketState) -> u64 {
        let now = self.watch.now();
        let pause_ms = self.watch.unprobed_ms(state, now);
        if pause_ms > 0 {
            state.probed_at = now;
            state.unprobed_ms = 0;
        }
        pause_ms
    }

    /// The longest pause that what is being read now may have waited through.
    fn delay_ms(&self, now: u64) -> u64 {
        let mut state = lock(&self.state);
        let checks = self.watch.checks.load(SeqCst);
        state
            .backlogs
            .retain(|backlog| backlog.unread_bytes > 0 || checks < backlog.settled_at);
        let probed_ms = state.backlogs.first().map_or(0, |backlog| backlog.pause_ms);
        probed_ms.max(self.watch.unprobed_ms(&state, now))
    }
}

impl Arrival {
    /// The earliest time at which the request may have reached this machine.
    pub fn earliest(&self) -> Instant {
        self.at
            .checked_sub(Duration::from_millis(self.delay_ms))
            .unwrap_or(self.at)
    }

    /// The pauses that the request has waited through so far. The time that its client took to send it is not included.
    pub fn paused(&self) -> Duration {
        let watch = &self.socket.watch;
        let paused_ms = watch.paused_ms(watch.now());
        let since_ms = paused_ms.saturating_sub(self.paused_before_ms);
        Duration::from_millis(self.delay_ms + since_ms)
    }

    /// Follows the messages of this request, whose stream has the given flow-control window.
    pub fn messages<T>(&self, messages: Streaming<T>, window_bytes: u32) -> DelayedMessages<T> {
        DelayedMessages {
            messages,
            socket: Arc::clone(&self.socket),
            window_bytes: window_bytes as usize,
            paused_before_ms: Some(self.paused_before_ms),
            buffered: (self.delay_ms, window_bytes as usize),
        }
    }
}

impl<T: prost::Message> Stream for DelayedMessages<T> {
    type Item = Result<(T, Duration), Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Poll::Ready(next) = Pin::new(&mut self.messages).poll_next(cx) else {
            self.paused_before_ms = None;
            self.buffered = (0, 0);
            return Poll::Pending;
        };
        Poll::Ready(next.map(|message| {
            let message = message?;
            let delay_ms = self.take(message.encoded_len());
            Ok((message, Duration::from_millis(delay_ms)))
        }))
    }
}

impl<T> DelayedMessages<T> {
    /// The pause that a message of this size has waited through, in the socket or in the stream's buffer.
    fn take(&mut self, bytes: usize) -> u64 {
        let now = self.socket.watch.now();
        let paused_ms = self.socket.watch.paused_ms(now);
        let before_ms = self.paused_before_ms.replace(paused_ms);
        let missed_ms = before_ms.map_or(0, |before_ms| paused_ms.saturating_sub(before_ms));
        let latest_ms = missed_ms.max(self.socket.delay_ms(now));
        let (buffered_ms, buffered_bytes) = self.buffered;
        if buffered_bytes == 0 || latest_ms >= buffered_ms {
            self.buffered = (latest_ms, self.window_bytes);
            return latest_ms;
        }
        self.buffered = (buffered_ms, buffered_bytes.saturating_sub(bytes));
        buffered_ms
    }
}

/// Asks the kernel, because the runtime's idea of readiness is as old as the pause. A socket that fails has nothing to read.
pub fn unread_bytes(socket: &impl AsFd) -> u64 {
    rustix::io::ioctl_fionread(socket).unwrap_or(0)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    const PAUSE_MS: u64 = 3_600_000;

    /// A connection that has been idle for a while, its two ends, and then a pause.
    fn paused_connection() -> (Arc<SocketDelay>, UnixStream, UnixStream) {
        let watch = PauseWatch::new();
        let socket = watch.watch(0);
        watch.checks.fetch_add(SETTLING_CHECKS, SeqCst);
        watch.check(watch.now() + PAUSE_MS);
        let (ours, theirs) = UnixStream::pair().expect("a socket pair");
        (socket, ours, theirs)
    }

    fn read(socket: &SocketDelay, mut ours: &UnixStream, bytes: usize) {
        socket.before_read(Waker::noop(), &ours);
        ours.read_exact(&mut vec![0; bytes]).expect("bytes");
        socket.after_read(bytes, &ours);
    }

    #[test]
    fn waiting_bytes_are_charged_the_pause_until_they_are_read_and_have_settled() {
        let (socket, ours, mut theirs) = paused_connection();
        let settle = || socket.watch.checks.fetch_add(SETTLING_CHECKS, SeqCst);
        theirs.write_all(b"old").expect("room");
        read(&socket, &ours, 2);
        settle();
        theirs.write_all(b"new").expect("room");
        assert!(
            socket.delay_ms(socket.watch.now()) >= PAUSE_MS,
            "one old byte is left"
        );
        read(&socket, &ours, 1);
        assert!(
            socket.delay_ms(socket.watch.now()) >= PAUSE_MS,
            "it is on its way"
        );
        settle();
        assert_eq!(
            socket.delay_ms(socket.watch.now()),
            0,
            "the socket need not run empty"
        );
    }

    #[test]
    fn a_socket_that_was_empty_after_the_pause_is_not_charged() {
        let (socket, ours, mut theirs) = paused_connection();
        assert!(
            socket.delay_ms(socket.watch.now()) >= PAUSE_MS,
            "not probed yet"
        );
        socket.before_read(Waker::noop(), &ours);
        theirs.write_all(b"new").expect("room");
        read(&socket, &ours, 3);
        assert_eq!(socket.delay_ms(socket.watch.now()), 0);
    }
}
