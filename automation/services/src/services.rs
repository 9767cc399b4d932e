//! Creates the engine and its services, and runs their periodic cleanup.

use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, Limits, SqlSettings};
use futures::future::BoxFuture;
use integrations::Integrations;
use mappings::{ProducerWriter, SourceWriter};
use model::rules::ChainCompiler;
use model::{Clock as _, Result};
use mqtt_state::{MqttState, MqttStoreSettings};
use routing::{Components, Leaders, MNODE_GROUP};
use row_writer::RowWriter;
use rule_state::{RuleState, StateLeader};
use streams::Streams;
use system_logs::{RejectedLog, SystemLogs};
use tokio::time::timeout;

const CLEANUP_PERIOD_MIN: Duration = Duration::from_secs(1);

/// What the services need besides the engine.
#[derive(Clone, Debug)]
pub struct ServiceSettings {
    /// Reads and writes rule chain files.
    pub chain_compiler: Arc<dyn ChainCompiler>,
    /// How MQTT messages and the telemetry of rule chains become rows.
    pub mqtt: MqttStoreSettings,
    /// The engine's settings.
    pub sql: SqlSettings,
}

/// An engine and its services. The engine refuses the services' statements once this is dropped.
#[derive(Debug)]
pub struct Services {
    /// Sessions, statements, writes and subscriptions.
    pub engine: Arc<Engine>,
    /// MQTT devices, grants and stored messages.
    pub mqtt: Arc<MqttState>,
    /// Queues, rule chains and alarms.
    pub rules: Arc<RuleState>,
    /// Integrations and their executors.
    pub integrations: Arc<Integrations>,
    /// Stores the records of Kafka producers.
    pub producers: ProducerWriter,
    /// The values that were not stored as they were sent.
    pub rejected: RejectedLog,
    /// Reaches the services of the node that leads a Raft group.
    pub leaders: Arc<dyn Leaders>,
    pub(crate) streams: Streams,
    pub(crate) writer: Arc<RowWriter>,
    pub(crate) logs: Arc<SystemLogs>,
    _state_leader: Arc<StateLeader>,
}

impl Services {
    /// Creates the engine and the services. The caller runs [`Self::clean_up`], [`RejectedLog::keep_writing`], a
    /// [`crate::StreamSupervisor`] and a [`crate::AlertSupervisor`].
    ///
    /// # Errors
    /// As [`Engine::new`].
    pub fn new(components: Components, limits: &Limits, settings: ServiceSettings) -> Result<Arc<Self>> {
        let (relay, leaders) = (Arc::clone(&components.mqtt_relay), Arc::clone(&components.leaders));
        let engine = Engine::with_settings(components, limits, settings.sql)?;
        let writer = Arc::new(RowWriter::new(engine.clone(), settings.mqtt.ingest(engine.time_zone())));
        let logs = Arc::new(SystemLogs::new(engine.clone(), writer.clone()));
        let mqtt = MqttState::new(
            engine.clone(),
            logs.clone(),
            writer.clone(),
            relay.clone(),
            leaders.clone(),
            settings.mqtt,
        );
        let sources = Arc::new(SourceWriter::new(engine.clone(), writer.clone()));
        let integrations = Integrations::new(engine.clone(), logs.clone(), relay.clone(), sources);
        let producers = ProducerWriter::new(engine.clone(), writer.clone());
        let rules = RuleState::new(
            engine.clone(),
            logs.clone(),
            writer.clone(),
            relay,
            leaders.clone(),
            settings.chain_compiler,
        );
        let services = Arc::new(Self {
            mqtt: Arc::new(mqtt),
            integrations: Arc::new(integrations),
            rejected: RejectedLog::new(engine.clone()),
            streams: Streams::new(engine.clone()),
            _state_leader: StateLeader::register(rules.clone()),
            leaders,
            producers,
            rules,
            writer,
            logs,
            engine,
        });
        services.engine.set_hooks(Arc::<Self>::downgrade(&services));
        Ok(services)
    }

    /// Periodically drops expired backlogs, dead letters and alarms. It does so only while this node leads the mnode.
    /// It also maintains the MQTT sessions that this node owns. Runs until shutdown.
    #[inline(never)]
    pub fn clean_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let (engine, clock, cluster) = (&self.engine, self.engine.clock(), self.engine.cluster());
            let period = engine.limits().integrations.cleanup_period.max(CLEANUP_PERIOD_MIN);
            let period_ns = i64::try_from(period.as_nanos()).unwrap_or(i64::MAX);
            let run = async {
                let mut last_ns = engine.started_ns();
                loop {
                    // The timeout keeps the period if the wall clock is set back.
                    let _ = timeout(period, clock.sleep_until(last_ns.saturating_add(period_ns))).await;
                    last_ns = clock.now_ns();
                    if cluster.leader(MNODE_GROUP) == Some(cluster.id()) {
                        self.integrations.clean_up().await;
                        self.rules.clean_up().await;
                    }
                }
            };
            tokio::select! {
                () = run => {}
                () = self.mqtt.sessions().maintain() => {}
                () = engine.shutting_down() => {}
            }
        })
    }
}
