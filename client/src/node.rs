//! One server: its channels, the session there, and its health.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::backup::backup_client::BackupClient;
use proto::executor::executor_client::ExecutorClient;
use proto::influx::influx_client::InfluxClient;
use proto::status::to_status;
use proto::v1;
use proto::v1::session_client::SessionClient;
use proto::v1::sql_client::SqlClient;
use proto::v1::subscription_client::SubscriptionClient;
use proto::v1::writer_client::WriterClient;
use semver::Version;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::channels::{Channels, Lease};
use crate::endpoint;
use crate::failure::error_of;
use crate::renewable::Renewable;
use crate::settings::ConnectionSettings;

/// The oldest release that has every call and field that the SDK uses.
const OLDEST_SERVER: Version = Version::new(0, 5, 0);

/// How long a call waits before its node is probed, and how long the result of a probe is reused.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(400);
/// A probe times out after 1.5 s. The time is counted in steps, so that a pause of this process is only one step. It must
/// exceed the pause after which a server drops its write streams (`gateway/grpc/src/pause.rs`).
const PROBE_STEP: Duration = Duration::from_millis(250);
const PROBE_STEPS: u32 = 6;

/// Sessions are local to a node, so each has its own login.
pub(crate) struct Node {
    /// With this node's address alone.
    settings: ConnectionSettings,
    renewable: Renewable,
    /// The renewable password with which the session was opened.
    session_password: Mutex<Option<String>>,
    channels: Channels,
    token: Mutex<Option<MetadataValue<Ascii>>>,
    /// Held while logging in, so that many calls that find the token stale log in once.
    login: tokio::sync::Mutex<()>,
    /// Shared by the nodes of a connection.
    server_version: Arc<Mutex<String>>,
    /// A TCP connection of its own, so that probes do not queue behind rows.
    probes: OnceLock<Channel>,
    /// The last probe. Held while probing, so that all waiting calls share one.
    health: tokio::sync::Mutex<Option<(Instant, Health)>>,
}

/// The result of a probe.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Health {
    Answers(v1::NodeStatus),
    /// No connection. Calls in progress end by themselves: the node is dead, or is finishing them before it stops.
    Refuses,
    /// The process is frozen, or the machine or the network is down.
    Silent,
}

impl Health {
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Self::Answers(status) if !status.is_isolated)
    }
}

impl Node {
    /// Checks the address, but does not connect.
    pub(crate) fn new(
        settings: ConnectionSettings,
        renewable: Renewable,
        server_version: Arc<Mutex<String>>,
    ) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            channels: Channels::new(endpoint::configure(&settings, renewable.verifier.clone())?),
            settings,
            renewable,
            session_password: Mutex::new(None),
            token: Mutex::new(None),
            login: tokio::sync::Mutex::new(()),
            server_version,
            probes: OnceLock::new(),
            health: tokio::sync::Mutex::new(None),
        }))
    }

    /// A node at another address, with the same settings otherwise.
    pub(crate) fn at(&self, authority: &str) -> Result<Arc<Self>> {
        Self::new(self.settings.at(authority), self.renewable.clone(), Arc::clone(&self.server_version))
    }

    /// Connects and logs in, with an error that explains what is wrong with the address.
    pub(crate) async fn connect(self: &Arc<Self>) -> Result<()> {
        self.channels.add(endpoint::connect(self.channels.endpoint(), &self.settings).await?);
        // Every error of ours has details: without them the login broke on its way, or something else answered it.
        match self.session().await {
            Ok(_) => Ok(()),
            Err(status) if status.details().is_empty() => {
                Err(endpoint::no_answer(&self.settings).await.caused_by(status))
            }
            Err(status) => Err(error_of(&status)),
        }
    }

    /// The session, after a login if there is none or the password has changed.
    pub(crate) async fn session(self: &Arc<Self>) -> Result<Session, Status> {
        let current_password = || self.renewable.password.as_ref().map(|password| password());
        let known = || {
            let is_current = current_password() == *self.session_password.lock();
            self.token.lock().clone().filter(|_| is_current)
        };
        if let Some(token) = known() {
            return Ok(self.session_of(token));
        }
        let _one_at_a_time = self.login.lock().await;
        if let Some(token) = known() {
            return Ok(self.session_of(token));
        }
        let (settings, renewed) = (&self.settings, current_password());
        let (user, password) = match &settings.token {
            Some(token) => (String::new(), token.clone()),
            None => (settings.user.clone(), renewed.clone().unwrap_or_else(|| settings.password.clone())),
        };
        let request = v1::LoginRequest { user, password, replicates: settings.replicates };
        let lease = self.channels.lease();
        let login = SessionClient::new(lease.channel()).login(request).await?.into_inner();
        self.check_release(&login.server_version).map_err(|error| to_status(&error))?;
        let token: MetadataValue<Ascii> = format!("Bearer {}", login.token)
            .parse()
            .map_err(|_| Status::internal("the session token is not a valid header value"))?;
        *self.server_version.lock() = login.server_version;
        *self.token.lock() = Some(token.clone());
        *self.session_password.lock() = renewed;
        Ok(Session { node: Arc::clone(self), lease, token })
    }

    /// An older server would silently ignore fields that it does not know, such as the SQL mode or snapshot mode.
    fn check_release(&self, release: &str) -> Result<()> {
        if Version::parse(release).is_ok_and(|release| release >= OLDEST_SERVER) {
            return Ok(());
        }
        let text = format!(
            "the server has release {release}, and a client of release {} needs {OLDEST_SERVER} or later: host={}",
            env!("CARGO_PKG_VERSION"),
            self.settings.address()
        );
        Err(Error::text(Code::NotSupported, text)
            .hint("upgrade the server, or use the SDK or the `tidemark` command of the server's release"))
    }

    fn session_of(self: &Arc<Self>, token: MetadataValue<Ascii>) -> Session {
        Session { node: Arc::clone(self), lease: self.channels.lease(), token }
    }

    /// Makes the next call log in, unless another call has already replaced the token.
    pub(crate) fn forget(&self, stale: &MetadataValue<Ascii>) {
        self.token.lock().take_if(|token| token == stale);
    }

    pub(crate) async fn log_out(self: &Arc<Self>) -> Result<(), Status> {
        let Some(token) = self.token.lock().take() else { return Ok(()) };
        let session = self.session_of(token);
        let Err(status) = session.session().logout(session.request(v1::LogoutRequest {})).await else {
            return Ok(());
        };
        // The session may have ended already.
        if error_of(&status).code() == Code::AuthFailure { Ok(()) } else { Err(status) }
    }

    /// The result of a recent probe, or of a new one.
    pub(crate) async fn health(&self) -> Health {
        let mut last = self.health.lock().await;
        if let Some((_, health)) = last.filter(|(at, _)| at.elapsed() < PROBE_INTERVAL) {
            return health;
        }
        let health = self.probe().await;
        *last = Some((Instant::now(), health));
        health
    }

    async fn probe(&self) -> Health {
        let channel = self.probes.get_or_init(|| self.channels.endpoint().connect_lazy());
        let mut client = SessionClient::new(channel.clone());
        let mut ping = std::pin::pin!(client.ping(v1::PingRequest { probe: true, ..Default::default() }));
        for _ in 0..PROBE_STEPS {
            match tokio::time::timeout(PROBE_STEP, &mut ping).await {
                Ok(Ok(answer)) => return Health::Answers(answer.into_inner().node.unwrap_or_default()),
                Ok(Err(_)) => return Health::Refuses,
                Err(_) => {}
            }
        }
        Health::Silent
    }

    /// The error of the calls that are abandoned because of `health`.
    pub(crate) fn abandoned(&self, health: Health) -> Error {
        let why = match health {
            Health::Answers(_) => "the node is cut off from its cluster",
            Health::Refuses | Health::Silent => "the node does not respond",
        };
        Error::with(Code::Unreachable, format!("host={}: {why}", self.settings.address()))
    }
}

/// What a call needs: the channel and the token.
#[derive(Clone)]
pub(crate) struct Session {
    node: Arc<Node>,
    lease: Lease,
    pub(crate) token: MetadataValue<Ascii>,
}

impl Session {
    pub(crate) fn node(&self) -> Arc<Node> {
        Arc::clone(&self.node)
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.token.clone());
        request
    }

    pub(crate) fn channel(&self) -> Channel {
        self.lease.channel()
    }

    pub(crate) fn session(&self) -> SessionClient<Channel> {
        SessionClient::new(self.lease.channel())
    }

    pub(crate) fn sql(&self) -> SqlClient<Channel> {
        SqlClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn writer(&self) -> WriterClient<Channel> {
        WriterClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backup(&self) -> BackupClient<Channel> {
        BackupClient::new(self.lease.channel())
    }

    pub(crate) fn executor(&self) -> ExecutorClient<Channel> {
        ExecutorClient::new(self.lease.channel()).max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn influx(&self) -> InfluxClient<Channel> {
        InfluxClient::new(self.lease.channel())
    }

    pub(crate) fn subscription(&self) -> SubscriptionClient<Channel> {
        SubscriptionClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }
}
