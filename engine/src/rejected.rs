//! What writers report to the rejected log, which `SHOW REJECTED VALUES` reads. A service stores it.

/// How a value has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IngestProtocol {
    /// An MQTT message.
    Mqtt,
    /// A node of a rule chain.
    RuleChain,
    /// InfluxDB line protocol.
    Line,
    /// OpenTSDB's telnet or JSON form.
    OpenTsdb,
    /// Prometheus remote write.
    Prometheus,
    /// A message that a source has read from a broker.
    Source,
    /// A record of a Kafka producer.
    Kafka,
    /// A file of `tidemark import` or of the console's upload.
    Import,
    /// InfluxQL's SELECT .. INTO, also in a continuous query.
    InfluxQl,
}

impl IngestProtocol {
    /// Every protocol.
    pub const ALL: [Self; 9] = [
        Self::Mqtt,
        Self::RuleChain,
        Self::Line,
        Self::OpenTsdb,
        Self::Prometheus,
        Self::Source,
        Self::Kafka,
        Self::Import,
        Self::InfluxQl,
    ];

    /// Its name in the log and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mqtt => "mqtt",
            Self::RuleChain => "rule_chain",
            Self::Line => "line",
            Self::OpenTsdb => "opentsdb",
            Self::Prometheus => "prometheus",
            Self::Source => "source",
            Self::Kafka => "kafka",
            Self::Import => "import",
            Self::InfluxQl => "influxql",
        }
    }
}

/// Where a rejected value came from, and where it was meant to go. A text that does not apply is empty.
#[derive(Clone, Copy, Debug)]
pub struct RejectedSource<'a> {
    /// How it has arrived.
    pub protocol: IngestProtocol,
    /// The database that it was meant for. READ on it shows the value.
    pub database: &'a str,
    /// The child table if it is known, or else the super table.
    pub table: &'a str,
    /// The user who sent it, or who owns the rule chain or the source.
    pub user: &'a str,
    /// The MQTT device, or the originator of a rule message.
    pub device: &'a str,
    /// The MQTT or Kafka client identifier, or the name of the rule chain, the source or the imported file.
    pub client: &'a str,
    /// The MQTT or Kafka topic.
    pub topic: &'a str,
}

impl<'a> RejectedSource<'a> {
    /// A source of which nothing else is known.
    pub const fn new(protocol: IngestProtocol, database: &'a str) -> Self {
        Self { protocol, database, table: "", user: "", device: "", client: "", topic: "" }
    }
}
