//! Keeps one persistent session connected, and moves bytes between its socket and the writer.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio::io::AsyncReadExt as _;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};

use super::session::{Acks, Fault, Session};
use super::{MqttSource, READ_BYTES};
use crate::backoff::backoff;
use crate::sink::mqtt::{Connection, write_or_flush};
use crate::source::health::Problem;
use crate::source::reading::{Lease, Reading};
use crate::source::writer::Writer;
use crate::stop::Stop;

/// The resolution of the session's timers.
const TICK: Duration = Duration::from_millis(250);
/// Leaves an executor that has lost its session to another the time to learn why.
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_secs(1);
/// The pause before a failed call about the session is repeated.
const RECALL_PAUSE: Duration = Duration::from_secs(1);
/// Reading pauses while the broker leaves this many bytes of acknowledgements unread.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

pub(super) struct Subscriber {
    source: Arc<MqttSource>,
    reading: Arc<Reading>,
    /// The encoded CONNECT.
    connect: Vec<u8>,
    lease: watch::Receiver<Lease>,
    stop: Stop,
    /// It outlives the connections. A broker does not repeat a QoS 0 message, or any after it has lost the session.
    writer: Writer<Acks>,
    outage: Problem,
    /// The broker's address and the client id.
    session_name: String,
    is_session_stored: bool,
}

impl Subscriber {
    pub(super) fn new(
        source: &Arc<MqttSource>,
        session: u32,
        reading: &Arc<Reading>,
        lease: watch::Receiver<Lease>,
        stop: Stop,
    ) -> Result<Self> {
        Ok(Self {
            source: Arc::clone(source),
            reading: Arc::clone(reading),
            connect: source.broker.persistent_connect_packet(&source.session_id(session))?,
            lease,
            stop,
            writer: Writer::new(reading),
            outage: reading.health.problem(),
            session_name: format!("{} {}", source.connector.address(), source.session_id(session)),
            is_session_stored: false,
        })
    }

    /// Returns after a stop, or if the broker refuses a filter.
    pub(super) async fn run(mut self) -> Result<()> {
        let stop = self.stop.clone();
        tokio::select! {
            ended = self.stay_connected() => ended,
            () = stop.expired() => Ok(()),
        }
    }

    async fn stay_connected(&mut self) -> Result<()> {
        // A connection makes a new session, so the loss of the old one could not be told afterwards.
        loop {
            let recalled = tokio::select! {
                biased;
                recalled = self.reading.owner.recall_session(&self.session_name) => recalled,
                () = self.stop.requested() => return Ok(()),
            };
            let Err(error) = recalled else { break };
            self.outage.set(error.about("(while looking up the MQTT session)"));
            if timeout(RECALL_PAUSE, self.stop.requested()).await.is_ok() {
                return Ok(());
            }
        }
        let period = self.source.reconnect_period.unwrap_or_default().max(RECONNECT_PAUSE_FIRST);
        let (mut pauses, mut pause) = (backoff(RECONNECT_PAUSE_FIRST..=period), Duration::ZERO);
        while let Some(connected) = self.connect_after(pause).await? {
            let connected_at = Instant::now();
            let cause = match connected {
                Err(cause) => cause,
                Ok(mut connection) => match self.exchange(&mut connection).await {
                    Ok(unwritten) => {
                        connection.close(&unwritten).await;
                        return Ok(());
                    }
                    Err(Fault::Fatal(error)) => return Err(error),
                    Err(Fault::Lost(cause)) => cause,
                },
            };
            // The packet ids belong to the old connection, and the broker sends those messages again.
            self.writer.forget_receipts();
            let error = self.source.connector.unreachable(&cause);
            if self.source.reconnect_period.is_none() {
                self.finish_packs().await?;
                return Err(error);
            }
            self.outage.report(&error);
            if connected_at.elapsed() > period {
                pauses.reset();
            }
            pause = pauses.next_pause();
        }
        self.finish_packs().await
    }

    /// Goes on storing meanwhile. Returns `None` after a stop.
    async fn connect_after(&mut self, pause: Duration) -> Result<Option<Result<Connection, String>>> {
        let Self { source, reading, connect, lease, stop, writer, .. } = self;
        let mut connecting = pin!(async {
            sleep(pause).await;
            // Without a lease, this executor may have been replaced, and would take the session from its successor.
            let has_lease = lease.wait_for(|lease| Instant::now() < lease.end).await.is_ok();
            if !has_lease || reading.stop.is_requested() {
                return None;
            }
            Some(source.connector.connect(connect).await)
        });
        loop {
            writer.submit();
            tokio::select! {
                biased;
                () = stop.requested() => return Ok(None),
                stored = writer.stored() => drop(stored?),
                connected = &mut connecting => return Ok(connected),
            }
        }
    }

    /// Stores what has been read, unless the storage is failing.
    async fn finish_packs(&mut self) -> Result<()> {
        while !self.writer.is_idle() && !self.writer.is_failing() {
            self.writer.submit();
            timeout(TICK, self.writer.stored()).await.ok().transpose()?;
        }
        Ok(())
    }

    /// Reads while it writes, so that neither side can block the other. After a stop, it stores what it has read, and
    /// returns the bytes that remain to be written.
    async fn exchange(&mut self, connection: &mut Connection) -> Result<Vec<u8>, Fault> {
        let (source, stop) = (Arc::clone(&self.source), self.stop.clone());
        if !connection.is_session_present && self.reading.owner.note_session(&self.session_name, false) {
            self.reading.owner.lost(&session_lost(&source));
        }
        if !self.store_session().await {
            return Ok(Vec::new());
        }
        let keep_alive = connection.keep_alive(&source.broker);
        let mut session =
            Session::new(source.connector.version, &source.subscription, keep_alive, Instant::now());
        let (mut reader, mut socket) = tokio::io::split(&mut connection.stream);
        let (mut chunk, mut output, mut written) = (vec![0; READ_BYTES], Vec::new(), 0);
        let (mut stopped, mut is_stopping, mut is_announced) = (pin!(stop.requested()), false, false);
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            session.decode(&mut self.writer.batch)?;
            if self.writer.submit() {
                continue;
            }
            if !is_announced && session.is_subscribed() {
                is_announced = true;
                self.subscribed(&session.downgraded);
            }
            if output.is_empty() {
                std::mem::swap(&mut output, &mut session.output);
            }
            let unwritten = output.get(written..).unwrap_or_default();
            if is_stopping && (self.writer.is_idle() || self.writer.is_failing()) {
                return Ok([unwritten, session.output.as_slice()].concat());
            }
            let is_reading =
                !is_stopping && !self.writer.batch.is_full() && session.output.len() < OUTPUT_BYTES_MAX;
            tokio::select! {
                biased;
                _ = ticks.tick() => session.tick(!is_stopping && !self.writer.batch.is_full(), Instant::now())?,
                () = &mut stopped, if !is_stopping => is_stopping = true,
                acks = self.writer.stored() => session.output.extend(acks.map_err(Fault::Fatal)?),
                count = write_or_flush(&mut socket, unwritten), if !output.is_empty() => match count? {
                    Some(count) => written += count,
                    None => {
                        output.clear();
                        written = 0;
                    }
                },
                count = reader.read(&mut chunk), if is_reading => {
                    session.receive(chunk.get(..count?).unwrap_or_default(), Instant::now())?;
                }
            }
        }
    }

    /// Precedes the first SUBSCRIBE, so that the broker queues no message in a session that a crash could make the server
    /// forget. Returns false after a stop.
    async fn store_session(&mut self) -> bool {
        while !self.is_session_stored {
            let stored = tokio::select! {
                biased;
                stored = self.reading.owner.store_session(&self.session_name) => stored,
                () = self.stop.requested() => return false,
            };
            self.is_session_stored = stored.is_ok();
            if let Err(error) = stored {
                self.outage.set(error.about("(while storing the MQTT session)"));
                if timeout(RECALL_PAUSE, self.stop.requested()).await.is_ok() {
                    return false;
                }
            }
        }
        true
    }

    fn subscribed(&self, downgraded: &[&str]) {
        self.reading.owner.note_session(&self.session_name, true);
        self.outage.clear();
        self.reading.health.set_started();
        for filter in downgraded {
            let text =
                format!("the broker grants only QoS 0 for the filter {filter:?}, so messages can be lost");
            self.reading.owner.failed(&Error::text(Code::MqttDenied, text).hint("allow QoS 1 on the broker"));
        }
    }
}

fn session_lost(source: &MqttSource) -> Error {
    let text = format!(
        "the MQTT broker has lost the source's session and the messages that it had queued: address={}",
        source.connector.address()
    );
    Error::text(Code::BacklogLost, text)
        .hint("make the broker persist its sessions, and give each client its own id")
}
