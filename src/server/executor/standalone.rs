//! `tidemark serve --roles executor`: an executor without a data directory, which calls the dnodes over gRPC.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use client::{Connection, ConnectionSettings, Consumer, ConsumerSettings, Renewable};
use executor::{Executor, Host};
use futures::future::OptionFuture;
use grpc::{decode_body, encode_body};
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{EXECUTOR_USER, Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{CallId, Reply, Request};
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};
use model::{Code, Error, Result};
use rand::RngExt as _;
use tokio::sync::Notify;
use tool_common::Signals;

use crate::server::config::Config;
use crate::server::credentials::Credentials;
use crate::server::listeners::MetricsListener;
use crate::server::peer_ca::PeerCa;

const CONNECT_PAUSE: Duration = Duration::from_secs(1);
/// After a failed logout, the session ends at the server's idle timeout.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until SIGTERM or SIGINT.
pub(in crate::server) async fn run(config: &Config, credentials: &Credentials) -> Result<()> {
    let (options, renewable) = connect_options(config, credentials)?;
    let mut signals = Signals::new()?;
    let metrics = MetricsListener::bind(config, credentials).await?;
    let connection = tokio::select! {
        connection = connect(options, renewable, credentials.peer_ca.as_deref()) => connection?,
        () = signals.next() => return Ok(()),
    };
    let settings =
        super::with_service_id(&config.executor.settings, &format!("{:08x}", rand::rng().random::<u32>()));
    let http = metrics.as_ref().map(|metrics| format!(" http={}", metrics.address())).unwrap_or_default();
    let ready_line = format!("ready executor={}{http}", settings.service_id);
    let host = Arc::new(RemoteHost { connection, synced: Notify::new() });
    let executor = Executor::start(Arc::<RemoteHost>::clone(&host), settings)?;
    let announce = async {
        host.synced.notified().await;
        if let Err(error) = writeln!(io::stdout(), "{ready_line}").and_then(|()| io::stdout().flush()) {
            tracing::warn!(%error, "cannot print the ready line");
        }
        tracing::info!("{ready_line}");
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = signals.next() => {}
        _ = futures::future::join(announce, OptionFuture::from(metrics.map(MetricsListener::serve))) => {}
    }
    tracing::info!("stopping");
    executor.stop().await;
    let _ = tokio::time::timeout(LOGOUT_TIMEOUT, host.connection.log_out()).await;
    Ok(())
}

fn connect_options(config: &Config, credentials: &Credentials) -> Result<(ConnectionSettings, Renewable)> {
    let Some(secret) = credentials.secret.clone().filter(|_| !config.join.value.is_empty()) else {
        return Err(Error::with(
            Code::InvalidConfig,
            "a process that only runs an executor needs join and the cluster secret",
        )
        .hint("add --join HOST:PORT, and set TIDEMARK_CLUSTER_SECRET here and on the server"));
    };
    let mut options = ConnectionSettings::new(config.join.value.join(","));
    EXECUTOR_USER.clone_into(&mut options.user);
    options.tls = credentials.peer_ca.is_some();
    let verifier = credentials.peer_ca.as_ref().map(PeerCa::verifier);
    Ok((options, Renewable { password: Some(Arc::new(move || secret.executor_password())), verifier }))
}

/// Waits for a server, so that the processes can start in any order.
async fn connect(
    options: ConnectionSettings,
    renewable: Renewable,
    peer_ca: Option<&PeerCa>,
) -> Result<Connection> {
    let mut reported = String::new();
    loop {
        match Connection::open_renewable(options.clone(), renewable.clone()).await {
            Err(error) if error.code() == Code::AuthFailure => {
                let text = format!("the server refused the executor's cluster secret: join={}", options.host);
                return Err(Error::text(Code::AuthFailure, text)
                    .hint("set TIDEMARK_CLUSTER_SECRET or cluster_secret_file to the same secret here and on the server"));
            }
            Err(error) if error.may_retry() => {
                // The SDK's hint names the options of a client.
                let error = match peer_ca.and_then(|peer_ca| peer_ca.diagnose(&error)) {
                    Some(refusal) => error.hint(refusal.help()),
                    None => error,
                };
                if reported != error.message() {
                    tracing::warn!(%error, "cannot reach a server, retrying");
                    error.message().clone_into(&mut reported);
                }
                tokio::time::sleep(CONNECT_PAUSE).await;
            }
            connected => return connected,
        }
    }
}

#[derive(Debug)]
struct RemoteHost {
    connection: Connection,
    /// Notified when the server has accepted a report.
    synced: Notify,
}

#[async_trait]
impl Host for RemoteHost {
    async fn sync(&self, report: Report) -> Result<Orders> {
        let orders = decode_body(&self.connection.executor_sync(encode_body(&report)?).await?)?;
        self.synced.notify_one();
        Ok(orders)
    }

    async fn record(&self, events: Vec<Event>) -> Result<()> {
        self.connection.record_events(encode_body(&events)?).await
    }

    async fn retry_dead_letters(&self, call: RetryCall) -> Result<RetryPage> {
        decode_body(&self.connection.retry_dead_letters(encode_body(&call)?).await?)
    }

    async fn call(&self, requests: Vec<Request>, ids: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        decode_body(&self.connection.call_rules(encode_body(&(requests, ids))?).await?)
    }

    async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>> {
        decode_body(&self.connection.ingest_pack(encode_body(&pack)?).await?)
    }

    async fn make_durable(&self, source: IntegrationId) -> Result<WalEpoch> {
        decode_body(&self.connection.make_source_durable(encode_body(&source)?).await?)
    }

    async fn source_session(&self, call: SessionCall) -> Result<bool> {
        decode_body(&self.connection.source_session(encode_body(&call)?).await?)
    }

    fn consumer(&self, config: ConsumerSettings) -> Result<Consumer> {
        self.connection.consumer_with(config)
    }
}
