//! A TCP link that can be cut, slowed, stalled and made lossy: how a cluster on one machine gets its network faults.
//!
//! Stands between two nodes and copies bytes. Knows nothing of what they say. All links of a process share a thread of their
//! own, so a test that blocks its thread does not stall them.
//!
//! Invariant: while a link is cut it carries no byte, and no new connection through it succeeds. While a direction is
//! stalled no byte passes it, and none is lost: they pass when it flows again, as after a retransmission.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Bytes that are carried at a time, and so the most that is late at a time.
const CHUNK_BYTES: usize = 64 * 1024;
/// Enough that bytes trickle over a narrow link, and few enough for the resolution of a timer.
const NARROW_CHUNKS_PER_SECOND: usize = 20;
/// Chunks on their way over a distant link; beyond that the sender waits, as for a full window.
const IN_FLIGHT_MAX: usize = 1024;

/// What TCP waits at least before it sends again what was lost (Linux; RFC 6298 allows a second). It doubles with each loss.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// Losses in a row after which a chunk passes all the same.
const LOSSES_MAX: u32 = 5;

static CARRIER: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("links")
        .enable_all()
        .build()
});

/// Where a link leads; none while it is cut.
type Target = Option<SocketAddr>;

/// How one direction of a link carries bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Flow {
    #[default]
    Free,
    /// Each chunk waits for so long.
    Late(Duration),
    /// Each chunk arrives so much later, without holding up those behind it.
    Distant(Duration),
    /// Of so many chunks in a hundred, the packets are lost, as TCP shows it: they come after a retransmission, late and in
    /// order.
    Lossy(u32),
    /// Each connection carries so many bytes a second.
    Narrow(usize),
    /// Nothing passes, and nobody is told.
    Stalled,
}

/// The directions of a link, as its dialler sees them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Forth,
    Back,
}

/// The connections that one node dials to another. Dropping it closes them all.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    far_end: Target,
    is_cut: AtomicBool,
    target: watch::Sender<Target>,
    forth: watch::Sender<Flow>,
    back: watch::Sender<Flow>,
    carried: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

/// What a connection of a link follows.
#[derive(Clone)]
struct Watched {
    target: watch::Receiver<Target>,
    forth: watch::Receiver<Flow>,
    back: watch::Receiver<Flow>,
    carried: Arc<AtomicU64>,
}

impl Link {
    /// A link that leads nowhere yet.
    #[expect(clippy::disallowed_methods, reason = "no node runs this")]
    pub async fn open() -> std::io::Result<Self> {
        let carrier = CARRIER.as_ref().map_err(std::io::Error::other)?.handle();
        // A socket is polled by the runtime in which it was made.
        let listener = carrier
            .spawn(TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)))
            .await??;
        let address = listener.local_addr()?;
        let (target, to) = watch::channel(None);
        let (forth, forward) = watch::channel(Flow::Free);
        let (back, backward) = watch::channel(Flow::Free);
        let carried = Arc::default();
        let watched = Watched {
            carried: Arc::clone(&carried),
            target: to,
            forth: forward,
            back: backward,
        };
        let mut task = JoinSet::new();
        task.spawn_on(carry(listener, watched), carrier);
        Ok(Self {
            address,
            far_end: None,
            is_cut: AtomicBool::new(false),
            target,
            forth,
            back,
            carried,
            _task: task,
        })
    }

    /// What is dialled.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Leads to a node from now on. A link that was cut stays cut until it is healed.
    pub fn lead_to(&mut self, far_end: SocketAddr) {
        self.far_end = Some(far_end);
        if !self.is_cut.load(Relaxed) {
            self.heal();
        }
    }

    /// In both directions, since the link was opened.
    pub fn bytes_carried(&self) -> u64 {
        self.carried.load(Relaxed)
    }

    pub fn cut(&self) {
        self.is_cut.store(true, Relaxed);
        self.target.send_replace(None);
    }

    pub fn heal(&self) {
        self.is_cut.store(false, Relaxed);
        self.target.send_replace(self.far_end);
    }

    /// Changes how a direction carries bytes, also on connections that exist.
    pub fn set_flow(&self, direction: Direction, flow: Flow) {
        match direction {
            Direction::Forth => self.forth.send_replace(flow),
            Direction::Back => self.back.send_replace(flow),
        };
    }
}

#[expect(clippy::disallowed_methods, reason = "no node runs this")]
async fn carry(listener: TcpListener, watched: Watched) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((near, _)) = accepted {
                    connections.spawn(connection(near, watched.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Carries one connection until an end closes it or the link changes.
async fn connection(mut near: TcpStream, mut watched: Watched) {
    let Some(address) = *watched.target.borrow_and_update() else {
        return; // Cut: the connection is closed at once.
    };
    let Ok(mut far) = TcpStream::connect(address).await else {
        return;
    };
    // Small messages must not wait for each other.
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let (from_near, to_near) = near.split();
    let (from_far, to_far) = far.split();
    let forth = pump(from_near, to_far, watched.forth, &watched.carried);
    let back = pump(from_far, to_near, watched.back, &watched.carried);
    tokio::select! {
        // A cut comes before the bytes that were sent after it.
        biased;
        _ = watched.target.changed() => {}
        _ = async { tokio::try_join!(forth, back) } => {}
    }
}

/// Copies one direction until its end.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut flow: watch::Receiver<Flow>,
    carried: &AtomicU64,
) -> std::io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    // Each chunk with its time of arrival. An empty one is the end of the stream.
    let mut in_flight: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut is_open = true;
    loop {
        while let Some((_, bytes)) = in_flight.pop_front_if(|(due, _)| *due <= Instant::now()) {
            pass(&mut flow, bytes.len()).await;
            if bytes.is_empty() {
                return to.shutdown().await;
            }
            to.write_all(&bytes).await?;
            carried.fetch_add(bytes.len() as u64, Relaxed);
        }
        let next_due = in_flight.front().map(|(due, _)| *due);
        let chunk_bytes = match *flow.borrow() {
            Flow::Narrow(rate) => (rate / NARROW_CHUNKS_PER_SECOND).clamp(1, CHUNK_BYTES),
            _ => CHUNK_BYTES,
        };
        let length = tokio::select! {
            read = from.read(&mut chunk[..chunk_bytes]), if is_open && in_flight.len() < IN_FLIGHT_MAX => read?,
            () = tokio::time::sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => continue,
        };
        is_open = length > 0;
        let delay = match *flow.borrow() {
            Flow::Distant(delay) => delay,
            _ => Duration::ZERO,
        };
        in_flight.push_back((Instant::now() + delay, chunk[..length].to_vec()));
    }
}

/// Waits until a chunk may pass.
async fn pass(flow: &mut watch::Receiver<Flow>, bytes: usize) {
    loop {
        let now = *flow.borrow_and_update();
        match now {
            Flow::Free | Flow::Distant(_) => return,
            Flow::Late(delay) => return tokio::time::sleep(delay).await,
            Flow::Lossy(percent) => return tokio::time::sleep(retransmitted(percent)).await,
            Flow::Narrow(rate) => {
                let seconds = bytes as f64 / rate.max(1) as f64;
                return tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
            }
            Flow::Stalled => {
                if flow.changed().await.is_err() {
                    return; // The link is gone, and its connections with it.
                }
            }
        }
    }
}

/// How late a chunk is of whose sendings so many in a hundred are lost.
fn retransmitted(percent: u32) -> Duration {
    let is_lost = |_: &u32| rand::random_ratio(percent.min(100), 100);
    let losses = (0..LOSSES_MAX).take_while(is_lost);
    losses
        .map(|loss| RETRANSMISSION_TIMEOUT * (1 << loss))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    const SHORT: Duration = Duration::from_millis(50);
    const PATIENCE: Duration = Duration::from_secs(30);

    /// A link and the two ends of a connection through it.
    async fn connected() -> (Link, TcpStream, TcpStream) {
        let listener = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.expect("a free port");
        let mut link = Link::open().await.expect("a free port");
        link.lead_to(listener.local_addr().expect("it listens"));
        let near = TcpStream::connect(link.address()).await;
        let (far, _) = listener.accept().await.expect("it is dialled");
        (link, near.expect("it listens"), far)
    }

    async fn passes(from: &mut TcpStream, to: &mut TcpStream, patience: Duration) -> bool {
        from.write_all(b"x").await.expect("the connection stands");
        let mut byte = [0];
        timeout(patience, to.read_exact(&mut byte)).await.is_ok()
    }

    #[tokio::test]
    async fn a_stalled_direction_carries_nothing_and_the_other_goes_on() {
        let (link, mut near, mut far) = connected().await;
        assert!(passes(&mut near, &mut far, PATIENCE).await);
        link.set_flow(Direction::Forth, Flow::Stalled);
        assert!(!passes(&mut near, &mut far, SHORT).await);
        assert!(passes(&mut far, &mut near, PATIENCE).await);
        link.set_flow(Direction::Forth, Flow::Free);
        let mut byte = [0];
        let late = timeout(PATIENCE, far.read_exact(&mut byte)).await;
        late.expect("what waited arrives").expect("a byte");
    }

    #[tokio::test]
    async fn a_link_carries_bytes_while_the_thread_of_its_test_is_blocked() {
        use std::io::{Read as _, Write as _};
        let (_link, near, far) = connected().await;
        let mut far = far.into_std().unwrap();
        far.set_nonblocking(false).unwrap();
        far.set_read_timeout(Some(PATIENCE)).unwrap();
        near.into_std().unwrap().write_all(b"x").unwrap();
        let mut byte = [0];
        far.read_exact(&mut byte).expect("the byte arrives");
        assert_eq!(&byte, b"x");
    }

    #[tokio::test]
    async fn a_late_direction_carries_all_and_takes_its_time() {
        let (link, mut near, mut far) = connected().await;
        link.set_flow(Direction::Back, Flow::Late(SHORT));
        let began = std::time::Instant::now();
        assert!(passes(&mut far, &mut near, PATIENCE).await);
        assert!(began.elapsed() >= SHORT);
    }

    #[tokio::test]
    async fn a_narrow_direction_carries_no_more_than_its_rate() {
        let (link, mut near, mut far) = connected().await;
        link.set_flow(Direction::Forth, Flow::Narrow(10_000));
        let began = std::time::Instant::now();
        near.write_all(&[7; 1_001]).await.unwrap();
        let mut arrived = [0; 1_001];
        far.read_exact(&mut arrived).await.unwrap();
        assert_eq!(arrived, [7; 1_001]);
        assert!(began.elapsed() >= Duration::from_millis(100));
    }

    #[test]
    fn what_is_lost_comes_after_retransmissions_and_comes() {
        assert_eq!(retransmitted(0), Duration::ZERO);
        let all = RETRANSMISSION_TIMEOUT * ((1 << LOSSES_MAX) - 1);
        assert_eq!(retransmitted(100), all);
        let half: Vec<Duration> = (0..200).map(|_| retransmitted(50)).collect();
        assert!(half.contains(&Duration::ZERO) && half.contains(&RETRANSMISSION_TIMEOUT));
    }

    #[tokio::test]
    async fn a_lossy_direction_carries_all() {
        let (link, mut near, mut far) = connected().await;
        link.set_flow(Direction::Forth, Flow::Lossy(50));
        for _ in 0..5 {
            assert!(passes(&mut near, &mut far, PATIENCE).await);
        }
    }

    #[tokio::test]
    async fn a_cut_outlasts_a_restart_of_the_far_end() {
        let (mut link, _near, far) = connected().await;
        let restarted = far.local_addr().expect("it is connected");
        link.cut();
        link.lead_to(restarted);
        assert_eq!(*link.target.borrow(), None);
        link.heal();
        assert_eq!(*link.target.borrow(), Some(restarted));
    }

    #[tokio::test]
    async fn a_cut_closes_what_is_open_and_lets_nothing_new_through() {
        let (link, mut near, _far) = connected().await;
        link.cut();
        let mut byte = [0];
        let ended = timeout(PATIENCE, near.read(&mut byte)).await;
        assert!(matches!(ended.expect("it ends"), Ok(0) | Err(_)));
        let mut other = TcpStream::connect(link.address())
            .await
            .expect("it listens");
        let refused = timeout(PATIENCE, other.read(&mut byte)).await;
        assert!(matches!(refused.expect("it ends"), Ok(0) | Err(_)));
    }
}
