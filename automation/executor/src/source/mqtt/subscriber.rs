//! Keeps one persistent session connected, and moves bytes between its socket and the writer.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::MqttSource;
use super::session::{Acks, Fault, Session};
use crate::backoff::backoff;
use crate::sink::mqtt_client::{Connection, TICK, ticks};
use crate::source::health::Problem;
use crate::source::reading::{Lease, Reading};
use crate::source::writer::Writer;
use crate::stop::Stop;

/// Leaves an executor that has lost its session to another the time to learn why.
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_secs(1);
/// The pause before a failed call about the session is repeated.
const RECALL_PAUSE: Duration = Duration::from_secs(1);
/// Reading pauses while the broker leaves this many bytes of acknowledgements unread.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

pub(super) struct Subscriber {
    source: Arc<MqttSource>,
    reading: Arc<Reading>,
    client_id: String,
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
    ) -> Self {
        Self {
            source: Arc::clone(source),
            reading: Arc::clone(reading),
            client_id: source.session_id(session),
            lease,
            stop,
            writer: Writer::new(reading),
            outage: reading.health.problem(),
            session_name: format!("{} {}", source.connector.address(), source.session_id(session)),
            is_session_stored: false,
        }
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
                    Ok(()) => {
                        connection.close().await;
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
        let Self { source, reading, client_id, lease, stop, writer, .. } = self;
        let mut connecting = pin!(async {
            sleep(pause).await;
            // Without a lease, this executor may have been replaced, and would take the session from its successor.
            let has_lease = lease.wait_for(|lease| Instant::now() < lease.end).await.is_ok();
            if !has_lease || reading.stop.is_requested() {
                return None;
            }
            Some(source.connector.connect_persistent(client_id).await)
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

    /// After a stop, it stores what it has read, leaves the acknowledgements in the connection's output, and returns `Ok`.
    async fn exchange(&mut self, connection: &mut Connection) -> Result<(), Fault> {
        let (source, stop) = (Arc::clone(&self.source), self.stop.clone());
        if !connection.is_session_present && self.reading.owner.note_session(&self.session_name, false) {
            self.reading.owner.lost(&session_lost(&source));
        }
        if !self.store_session().await {
            return Ok(());
        }
        let (version, keep_alive) = (source.connector.broker.version, connection.keep_alive);
        let mut session = Session::new(version, &source.subscription, keep_alive, Instant::now());
        let Connection { input, output, .. } = connection;
        let (mut stopped, mut is_stopping, mut is_announced) = (pin!(stop.requested()), false, false);
        let mut ticks = ticks();
        loop {
            session.decode(&mut self.writer.batch)?;
            if self.writer.submit() {
                continue;
            }
            if !is_announced && session.is_subscribed() {
                is_announced = true;
                self.subscribed(&session.downgraded);
            }
            if is_stopping && (self.writer.is_idle() || self.writer.is_failing()) {
                output.buffer.append(&mut session.output);
                return Ok(());
            }
            if output.buffer.is_empty() {
                std::mem::swap(&mut output.buffer, &mut session.output);
            }
            let is_writing = !output.buffer.is_empty();
            let is_reading =
                !is_stopping && !self.writer.batch.is_full() && session.output.len() < OUTPUT_BYTES_MAX;
            tokio::select! {
                biased;
                _ = ticks.tick() => session.tick(!is_stopping && !self.writer.batch.is_full(), Instant::now())?,
                () = &mut stopped, if !is_stopping => is_stopping = true,
                acks = self.writer.stored() => session.output.extend(acks.map_err(Fault::Fatal)?),
                written = output.write(), if is_writing => {
                    written?;
                }
                bytes = input.read(), if is_reading => session.receive(bytes?, Instant::now()),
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
