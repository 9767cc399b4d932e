//! The task of one client: moves bytes, batches and deliveries between its session and the outside.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use engine::{ClientMemory, Reservation};
use futures::future::BoxFuture;
use metrics::{counter, gauge};
use services::MqttConnection;
use tokio::time::{Instant, Sleep, sleep};

use super::hub::{Registration, Successor};
use super::lost_wills::PendingWill;
use super::opening::missed_session;
use super::packet::{Frame, Reason, Version, Will};
use super::peer::Peer;
use super::persistent::Persistent;
use super::session::{Effects, End, Now, Request, Session};
use super::socket::Socket;
use super::state::State;
use super::subscribe::Change;
use super::subscriptions::Subscriptions;
use super::will::Departure;
use super::writes::Writes;
use super::{device_requests, presence, will};

/// Buffers are counted in whole steps, so that most packets change no counter of the node.
const BUFFER_STEP_BYTES: usize = 32 << 10;

pub(super) struct Connection {
    pub state: Arc<State>,
    pub peer: Peer,
    pub socket: Socket,
    pub session: Session,
    /// `None` if the session ends with the connection.
    pub persistent: Option<Box<Persistent>>,
    pub registration: Registration,
    pub subscriptions: Subscriptions,
    pub writes: Writes,
    pub will: Option<Box<Will>>,
    /// See [`Opened::recheck`](super::opening::Opened::recheck).
    pub recheck: Option<BoxFuture<'static, bool>>,
    /// The memory of the unanswered packets and of the output.
    pub buffers: Reservation,
}

impl Connection {
    /// Serves the client until the connection ends, and then publishes its will.
    pub async fn run(mut self: Box<Self>) {
        gauge!("tidemark_mqtt_connections").increment(1);
        let listed = self.state.mqtt.list_connection(self.description());
        let mut timer = pin!(sleep(Duration::ZERO));
        let end = loop {
            let next = poll_fn(|cx| {
                self.poll_recheck(cx);
                self.poll_request(cx, timer.as_mut())
            });
            let request = match next.await {
                Ok(request) => request,
                Err(end) => break end,
            };
            self.socket.suspend_eviction();
            self.registration.mailbox.set_paused(true);
            let mut writes = std::mem::take(&mut self.writes);
            // The large futures are boxed, so that an idle connection does not pay for them.
            writes.during(Box::pin(self.execute(request))).await;
            self.writes = writes;
        };
        gauge!("tidemark_mqtt_connections").decrement(1);
        drop(listed);
        Box::pin(self.finish(end)).await;
    }

    fn poll_recheck(&mut self, cx: &mut Context<'_>) {
        let Some(recheck) = &mut self.recheck else { return };
        let Poll::Ready(was_missed) = recheck.as_mut().poll(cx) else { return };
        self.recheck = None;
        if was_missed {
            self.registration.mailbox.close(Reason::Failed.of(&missed_session()));
        }
    }

    fn description(&self) -> MqttConnection {
        MqttConnection {
            client_id: Arc::clone(&self.registration.key.id),
            publisher: Arc::clone(&self.peer.publisher),
            address: self.peer.address,
            protocol: match self.session.output.version {
                Version::V31 => "3.1",
                Version::V311 => "3.1.1",
                Version::V5 => "5",
            },
            is_persistent: self.persistent.is_some(),
            connected_ns: self.state.now().ns,
        }
    }

    /// Does all that is possible without waiting, until there is a request or the session has finished.
    fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        mut timer: Pin<&mut Sleep>,
    ) -> Poll<Result<Request, End>> {
        loop {
            let (now, mut effects) = (self.state.now(), Effects::default());
            let output_position = self.session.output.bytes.len();
            if self.socket.is_paused() {
                self.session.resume(now.instant);
            }
            // Read first, so that a client's last acknowledgements and DISCONNECT count if it connects again at once.
            let mut has_progressed = self.read(cx, now, &mut effects);
            if let Some(refusal) = self.registration.mailbox.watch(cx.waker()) {
                self.session.close(End::Closed(refusal));
            }
            has_progressed |=
                self.writes.poll(cx, &self.state, &self.peer.publisher, now.instant, &mut self.session);
            let request = self.session.advance(now.instant, &mut effects);
            self.apply(effects, output_position);
            self.deliver(cx, now);
            has_progressed |= self.write(cx);
            self.count_memory();
            if let Some(request) = request {
                return Poll::Ready(Ok(request));
            }
            if has_progressed {
                continue;
            }
            if self.writes.is_waiting() {
                self.socket.suspend_eviction();
            } else if let Poll::Ready(refusal) = self.socket.poll_evicted(cx) {
                self.session.close(End::Closed(refusal));
            }
            if self.session.is_closed() {
                self.writes.end_grace();
                self.socket.discard_input();
            }
            let deadlines =
                [self.session.tick(now.instant), self.session.pings_due(), self.writes.deadline()];
            let deadline = deadlines.into_iter().flatten().min();
            if let Some(end) = self.session.finished() {
                return Poll::Ready(Err(end.clone()));
            }
            self.session.shrink();
            let Some(deadline) = deadline else { return Poll::Pending };
            // A timer that fires early only causes another turn, which is cheaper than moving it for each packet.
            if timer.deadline() > deadline || timer.deadline() <= now.instant {
                timer.as_mut().reset(deadline);
            }
            std::task::ready!(timer.as_mut().poll(cx));
        }
    }

    /// Takes one batch of packets, and submits its messages. Returns whether anything has changed.
    fn read(&mut self, cx: &mut Context<'_>, now: Now, effects: &mut Effects) -> bool {
        if self.writes.is_waiting() || !self.session.wants_input(now.instant) {
            return false;
        }
        if !self.parse(now, effects) && self.session.wants_input(now.instant) {
            // While memory is scarce, the packets that were taken are answered before more are read.
            if self.session.unanswered_bytes() > ClientMemory::SMALL_BYTES
                && !self.socket.is_uploading()
                && self.state.memory.is_scarce()
            {
                return false;
            }
            let packet_bytes = Frame::needed_bytes(self.socket.input(), self.state.settings.max_packet_bytes);
            match self.socket.poll_read(cx, packet_bytes) {
                Poll::Pending => return false,
                Poll::Ready(false) => {
                    self.session.close(self.socket.take_violation().map_or(End::Lost, End::Closed))
                }
                Poll::Ready(true) => _ = self.parse(now, effects),
            }
        }
        if !effects.to_store.is_empty() {
            let has_reason_codes = self.session.output.version == Version::V5;
            self.writes.submit(&self.state, &self.peer, effects, has_reason_codes, now.instant);
        }
        // MQTT 3.1.1 acknowledges a refused message, which must not happen to a client whose login has ended.
        if let Err(refusal) = self.subscriptions.authorize(&self.peer.client) {
            self.session.abort(refusal);
        }
        true
    }

    /// Returns whether the input had a complete packet.
    fn parse(&mut self, now: Now, effects: &mut Effects) -> bool {
        if self.socket.input().is_empty() {
            return false;
        }
        let may_publish = |topic: &str| {
            let granted = self.state.mqtt.may_publish(&self.peer.client, topic);
            granted.map_err(|error| self.state.engine.retry_if_stale(error))
        };
        let used = self.session.receive(self.socket.input(), now, may_publish, effects);
        if used > 0 && self.socket.is_uploading() {
            // Before the upload's reservation ends, so that no other client takes that memory.
            self.count_memory();
        }
        self.socket.consume(used);
        used > 0
    }

    /// Counts the buffers against the node's memory for clients, and reports what closing the connection would free.
    fn count_memory(&mut self) {
        let steps = |bytes: usize| bytes - bytes % BUFFER_STEP_BYTES;
        let output = &self.session.output;
        self.buffers.resize(steps(self.session.unanswered_bytes()) + steps(output.bytes.len()));
        let loaded = self.persistent.as_ref().map_or(0, |it| it.loaded_bytes());
        let held = output.held_bytes() + loaded + self.subscriptions.retained_bytes();
        self.registration.mailbox.report(held, self.socket.written_bytes);
        self.registration.mailbox.set_paused(self.socket.is_paused() || self.writes.is_waiting());
    }

    /// The packets that had these effects are answered from `output_position` on.
    fn apply(&mut self, mut effects: Effects, output_position: usize) {
        self.writes.skip_forwarded(&mut effects.to_forward);
        let (state, peer) = (&self.state, &self.peer);
        if let Some(persistent) = &mut self.persistent {
            persistent.apply(&effects, output_position);
        }
        if !effects.to_forward.is_empty() {
            state.forward(&peer.publisher, &effects.to_forward, Some(&self.registration.mailbox));
        }
        if effects.ignored > 0 {
            counter!("tidemark_mqtt_ignored_messages_total").increment(effects.ignored);
        }
        effects.refused.iter().for_each(|(topic, refusal)| state.refused(peer, topic, refusal));
        effects
            .denied
            .iter()
            .for_each(|message| state.mqtt.record_denied(&peer.client, &peer.publisher, message));
        for (message, error) in effects.oversized {
            state.store.reject(&peer.publisher, &message, error);
        }
        effects.acknowledged.into_iter().for_each(|id| self.subscriptions.acknowledge(id));
    }

    fn deliver(&mut self, cx: &mut Context<'_>, now: Now) {
        if self.socket.is_broken {
            return;
        }
        let before = self.session.output.bytes.len();
        let queue = self.persistent.as_deref_mut();
        match self.subscriptions.deliver(cx, &self.peer.client, &mut self.session, queue, now.ns) {
            // Most turns deliver nothing, and all connections share the counter.
            Ok(0) => {}
            Ok(count) => self.state.delivered.increment(count),
            Err(refusal) => self.session.close(End::Closed(refusal)),
        }
        // Checked last, so that nothing that was published after a REVOKE can pass.
        if self.session.output.bytes.len() > before
            && let Err(refusal) = self.subscriptions.authorize(&self.peer.client)
        {
            self.session.output.truncate(before);
            self.session.close(End::Closed(refusal));
        }
    }

    /// Writes the output that does not wait for the persistent session. Returns whether anything has changed.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        let has_changed = self.persistent.as_mut().is_some_and(|it| it.poll(cx, &mut self.session));
        let writable = self.persistent.as_ref().map_or(usize::MAX, |it| it.writable());
        let written = self.session.output.write(writable, |bytes, max| self.socket.write(cx, bytes, max));
        self.persistent.iter_mut().for_each(|it| it.written(written.bytes));
        has_changed || written.has_progressed
    }

    async fn execute(&mut self, request: Request) {
        let session_id = self.persistent.as_ref().map(|persistent| persistent.id());
        let change = Change::new(&self.state, &self.peer, &mut self.subscriptions, session_id);
        match request {
            Request::Subscribe { id, filters } => {
                match change.subscribe(filters, self.persistent.as_deref_mut()).await {
                    Ok(results) => self.session.output.suback(id, &results),
                    Err(refusal) => self.session.abort(refusal),
                }
            }
            Request::Unsubscribe { id, filters } => match change.unsubscribe(filters).await {
                Ok(existed) => self.session.output.unsuback(id, &existed),
                Err(refusal) => self.session.abort(refusal),
            },
            Request::Device { ack, message } => {
                drop(change);
                let result = device_requests::answer(&self.state, &self.peer, &message).await;
                let (mut effects, output_position) = (Effects::default(), self.session.output.bytes.len());
                self.session.answer(ack, &message.topic, &result, &mut effects);
                self.apply(effects, output_position);
            }
        }
        self.session.resume(Instant::now());
    }

    /// A newer connection of the client on this node waits until the registration is dropped.
    async fn finish(self: Box<Self>, end: End) {
        let Self {
            state,
            peer,
            socket,
            mut session,
            persistent,
            mut registration,
            subscriptions,
            writes,
            will,
            recheck,
            buffers,
        } = *self;
        drop((recheck, buffers));
        writes.remember(&state, &peer, std::mem::take(&mut session.unacknowledged), Instant::now());
        drop(subscriptions);
        // Frees the messages that were never sent.
        registration.mailbox.close(Reason::Failed.because(""));
        let departure =
            Departure { at: Instant::now(), session: persistent.as_ref().and_then(|it| it.kept(&session)) };
        log_end(&state, &peer, &end);
        if let Some(persistent) = persistent
            && let Err(error) = persistent.close(&mut session).await
            && state.may_log(&peer)
        {
            tracing::warn!(client = peer.name, %error, "cannot store the progress of an MQTT session");
        }
        if let End::Closed(refusal) = &end {
            session.output.disconnect(refusal);
        }
        let will = async move {
            // The session's owner may tell of a connection on another node before the relay does.
            let is_taken_over = matches!(&end, End::Closed(refusal) if refusal.reason == Reason::TakenOver);
            // That node reports the newer connection, and does not wait for this one.
            if registration.successor().map_or(is_taken_over, |successor| successor == Successor::Elsewhere) {
                return;
            }
            let will = will.filter(|_| end != End::Disconnected);
            let topic = will.as_ref().map(|will| will.message.topic.as_str());
            let pending = PendingWill { log: &state.lost_wills, peer: &peer, topic };
            presence::report(&state, &peer, false).await;
            pending.settle();
            if let Some(will) = will {
                will::publish(&state, &peer, &mut registration, *will, departure).await;
            }
        };
        tokio::join!(will, socket.close(session.output));
    }
}

fn log_end(state: &State, peer: &Peer, end: &End) {
    let End::Closed(refusal) = end else { return };
    counter!("tidemark_mqtt_closed_connections_total", "reason" => refusal.reason.label()).increment(1);
    let is_routine = matches!(refusal.reason, Reason::ShuttingDown | Reason::KeepAliveTimeout);
    if !is_routine && state.may_log(peer) {
        let (client, reason) = (&peer.name, refusal.details());
        tracing::warn!(client, peer = %peer.address, reason, "MQTT connection closed");
    }
}
