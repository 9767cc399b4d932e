//! Passes each request of a client that has logged in to its handler.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::RequestMemory;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};

use super::end::{End, Handled};
use super::header::Header;
use super::login;
use super::pipeline::Pipeline;
use super::shared::Shared;
use super::socket::{Input, Socket};
use crate::api::{self, Api};
use crate::codec::{Decoded, Writer};
use crate::errors::ErrorCode;
use crate::fetch::Fetcher;
use crate::produce::{Link, Produce};
use crate::request::{Client, Request};
use crate::{admin, brokers, metadata, unsupported};

/// After this long without a fetch, a connection gives up its readers.
const RELEASE_AFTER: Duration = Duration::from_secs(10);
/// As in Kafka. Clients close their idle connections after nine minutes.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// Returns when the session ends or the server stops. The connection then ends, and does not poll it again.
type Stop = BoxFuture<'static, ()>;

struct Connection<'a> {
    shared: &'a Shared,
    client: &'a Arc<Client>,
    input: &'a mut Input,
    pipeline: Pipeline<'a>,
    link: &'a Link,
    /// When the last Produce request is overdue, if it gets a response.
    deadline: Option<Instant>,
    fetcher: Fetcher,
    /// When the last fetch was answered, unless the readers were released since.
    fetched_at: Option<Instant>,
    stop: Stop,
}

/// Answers requests in order until the connection ends.
pub(super) async fn serve(shared: &Shared, client: &Arc<Client>, socket: &mut Socket) -> End {
    let watched = Arc::clone(client);
    let stop = Box::pin(async move {
        tokio::select! {
            () = watched.session.closed() => {}
            () = watched.engine.shutting_down() => {}
        }
    });
    let link = &shared.producers.link(client);
    let (input, pipeline) = (&mut socket.input, Pipeline::new(&mut socket.output, link));
    let mut connection = Connection {
        shared,
        client,
        input,
        pipeline,
        link,
        deadline: None,
        fetcher: Fetcher::new(Arc::clone(&shared.last_logs)),
        fetched_at: None,
        stop,
    };
    let Err(end) = connection.answer_all().await;
    while_watching(link, connection.input.discard(), connection.pipeline.finish()).await;
    if link.is_closed() && matches!(end, End::Overdue) { End::Closed } else { end }
}

impl Connection<'_> {
    async fn answer_all(&mut self) -> Handled<Infallible> {
        loop {
            let (frame, memory) = self.receive().await?;
            let header = Header::decode(&frame)?;
            let out = header.response();
            let Some(api) = header.supported() else {
                self.refuse(&header, out).await?;
                continue;
            };
            self.shared.metrics.count(api);
            let engine = &self.shared.engine;
            self.pipeline.during(async { Ok(engine.await_metadata().await?) }).await?;
            self.client.session.check_open()?;
            let Header { version, client_id, body, .. } = header;
            let request = Request { api, version, client_id, body, client: Arc::clone(self.client), memory };
            self.answer(request, out).await?;
            if api == Api::Fetch {
                self.fetched_at = Some(Instant::now());
            }
        }
    }

    async fn receive(&mut self) -> Handled<(Bytes, RequestMemory)> {
        let Self { shared, input, pipeline, fetcher, fetched_at, stop, .. } = self;
        let request = async {
            if let Some(due) = fetched_at.map(|at| at + RELEASE_AFTER) {
                match timeout_at(due, input.started()).await {
                    Ok(started) if Instant::now() < due => started?,
                    Ok(_) | Err(_) => {
                        fetcher.release();
                        *fetched_at = None;
                    }
                }
            }
            timeout(IDLE_TIMEOUT, input.started()).await??;
            input.request(&shared.engine).await
        };
        let unless_stopped = async {
            tokio::select! {
                biased;
                () = stop.as_mut() => Err(End::Stopped),
                request = request => request,
            }
        };
        pipeline.during(unless_stopped).await
    }

    async fn answer(&mut self, mut request: Request, mut response: Writer) -> Handled {
        if request.api != Api::Produce {
            self.drain().await?;
        }
        let Self { shared, input, pipeline, fetcher, stop, .. } = self;
        let out = &mut response;
        match request.api {
            Api::Produce => return self.produce(request, response).await,
            Api::InitProducerId => shared.producers.init_producer_id(&request, out)?,
            Api::Fetch | Api::ListOffsets => watch(fetcher.handle(&mut request, out), input, stop).await?,
            Api::JoinGroup | Api::SyncGroup => {
                watch(shared.groups.handle(&request, out), input, stop).await?
            }
            Api::OffsetCommit
            | Api::OffsetFetch
            | Api::OffsetDelete
            | Api::Heartbeat
            | Api::LeaveGroup
            | Api::DescribeGroups
            | Api::ListGroups
            | Api::DeleteGroups => shared.groups.handle(&request, out).await?,
            Api::Metadata => {
                brokers::check_in_contact(&shared.engine)?;
                metadata::describe(&request, out)?;
            }
            Api::FindCoordinator => metadata::find_coordinator(&request, out)?,
            Api::CreateTopics => admin::create_topics(&request, out)?,
            Api::DeleteTopics => admin::delete_topics(&request, out)?,
            Api::DescribeConfigs => admin::describe_configs(&request, out)?,
            Api::ConsumerGroupHeartbeat => unsupported::refuse_consumer_protocol(out),
            Api::Versions => api::list_versions(request.version, false, out),
            Api::SaslHandshake => login::write_handshake(ErrorCode::IllegalSaslState, out),
            Api::SaslAuthenticate => {
                let refusal = Some("the connection has already logged in");
                login::write_outcome(request.version, ErrorCode::IllegalSaslState, refusal, out);
            }
        }
        pipeline.send(response).await
    }

    async fn produce(&mut self, request: Request, response: Writer) -> Handled {
        let produce = Produce::read(request.version, &request.body)?;
        let deadline = produce.patience.map(|patience| self.input.sent_after() + patience);
        self.deadline = deadline;
        let (shared, link) = (self.shared, self.link);
        link.received(deadline);
        let begin = async move {
            shared.producers.begin((request, produce), response, link, deadline).await?.ok_or(End::Overdue)
        };
        let has_left = self.input.read_ahead(&shared.engine, deadline);
        while_watching(link, has_left, self.pipeline.add(begin)).await
    }

    /// Waits until every write has been answered.
    async fn drain(&mut self) -> Handled {
        if self.pipeline.is_empty() {
            return Ok(());
        }
        let has_left = self.input.read_ahead(&self.shared.engine, self.deadline);
        while_watching(self.link, has_left, self.pipeline.drain()).await
    }

    async fn refuse(&mut self, header: &Header, mut out: Writer) -> Handled {
        self.drain().await?;
        let has_layout = unsupported::refuse(header.api, header.version, &header.body, &mut out)?;
        self.pipeline.send(out).await?;
        if has_layout { Ok(()) } else { Err(End::Invalid("the request or its version is not supported")) }
    }
}

/// Completes `writes`, and closes `link` as soon as the client has left.
async fn while_watching<T>(
    link: &Link,
    has_left: impl Future<Output = ()>,
    writes: impl Future<Output = T>,
) -> T {
    let mut writes = pin!(writes);
    tokio::select! {
        biased;
        () = has_left => link.close(),
        done = &mut writes => return done,
    }
    writes.await
}

/// Awaits a request that may wait for long, and drops it if the connection ends meanwhile.
async fn watch(work: impl Future<Output = Decoded<()>>, input: &mut Input, stop: &mut Stop) -> Handled {
    tokio::select! {
        biased;
        () = stop.as_mut() => Err(End::Stopped),
        done = work => Ok(done?),
        () = input.closed() => Err(End::Closed),
    }
}
