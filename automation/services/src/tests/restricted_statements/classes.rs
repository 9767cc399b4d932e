//! The class of each statement and system table. A new statement does not compile until it is listed here.

use query::ast::{
    ClusterStatement as Cluster, DashboardStatement as Dashboard, IntegrationStatement as Integration,
    KafkaStatement as Kafka, MqttStatement as Mqtt, RuleStatement as Rule, Show, ShowIntegration, ShowMqtt,
    ShowRules, ShowSource, SourceStatement as Source, Statement, StreamStatement as Stream,
};

use self::Class::{Empty, Filtered, Harmless, Refused};

/// What a restricted user gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// More than a stranger, but only what was granted.
    Filtered,
    /// The error that a stranger gets.
    Refused,
    /// A refusal in the form of a listing without rows.
    Empty,
    /// What a stranger gets, which does not depend on any database.
    Harmless,
}

/// The names are separated by spaces.
pub(super) const SYSTEM_TABLES: &[(Class, &str)] = &[
    (
        Filtered,
        "schemata tables columns ins_databases ins_stables ins_tables ins_tags ins_columns ins_views ins_user_privileges",
    ),
    (
        Empty,
        "ins_compact_details ins_compacts ins_disk_usage ins_filesets ins_streams ins_subscriptions ins_tokens ins_topics \
         ins_transaction_details ins_vgroups ins_vnodes perf_consumers perf_trans",
    ),
    (
        Harmless,
        "ins_clocks ins_cluster ins_configs ins_dnode_variables ins_dnodes ins_grants ins_mnodes ins_scrubs ins_tiering \
         ins_users ins_users_full ins_variables perf_apps perf_connections perf_queries",
    ),
    // These have no rows for anyone.
    (
        Empty,
        "ins_anodes ins_arbgroups ins_bnodes ins_encryptions ins_functions ins_grants_full ins_grants_logs ins_indexes \
         ins_machines ins_modules ins_mounts ins_qnodes ins_retentions ins_role_privileges ins_roles ins_rsmas ins_scans \
         ins_snodes ins_ssmigrates ins_tsmas ins_virtual_child_columns ins_xnodes",
    ),
];

/// A variant's name, its class, and statements of that variant.
type Examples = (&'static str, Class, &'static [&'static str]);

/// For each enum, defines a function that names a value's variant with an exhaustive `match`. A variant that holds another
/// enum is `nested`, and any other needs a class and an example.
macro_rules! classes {
    ($(fn $function:ident($type:ty) {
        $(nested $outer:pat => $inner:expr;)*
        $(- $variant:pat => $class:ident [$($example:literal),+];)*
    })+) => {
        $(pub(super) fn $function(value: &$type) -> &'static str {
            match value {
                $($outer => $inner,)*
                $($variant => stringify!($variant),)*
            }
        })+

        pub(super) fn examples() -> Vec<Examples> {
            vec![$($((stringify!($variant), $class, &[$($example),+][..]),)*)+]
        }
    };
}

classes! {
    fn variant_of(Statement) {
        nested Statement::Show(inner) => show(inner);
        nested Statement::Cluster(inner) => cluster(inner);
        nested Statement::Integration(inner) => integration(inner);
        nested Statement::Mqtt(inner) => mqtt(inner);
        nested Statement::Kafka(inner) => kafka(inner);
        nested Statement::Rules(inner) => rule(inner);
        nested Statement::Dashboard(inner) => dashboard(inner);
        nested Statement::Stream(inner) => stream(inner);
        - Statement::Query(_) => Filtered ["SELECT tbname, * FROM m", "SELECT * FROM readings", "SELECT * FROM secret_meter"];
        - Statement::Explain { .. } => Filtered ["EXPLAIN ANALYZE SELECT * FROM m", "EXPLAIN SELECT * FROM secret_meter"];
        - Statement::Describe(_) => Filtered ["DESCRIBE own", "DESCRIBE secret_meter", "DESCRIBE secret_view"];
        - Statement::Use(_) => Filtered ["USE d", "USE secret_db"];
        - Statement::SetDialect(_) => Harmless ["SET sql_dialect = 'standard'"];
        - Statement::SetZone(_) => Harmless ["SET TIMEZONE 'UTC'"];
        - Statement::DropIndex => Harmless ["DROP INDEX i"];
        - Statement::ResetQueryCache => Harmless ["RESET QUERY CACHE"];
        - Statement::CreateDatabase { .. } => Refused ["CREATE DATABASE fresh"];
        - Statement::AlterDatabase { .. } => Refused ["ALTER DATABASE d KEEP 40000"];
        - Statement::DropDatabase { .. } => Refused ["DROP DATABASE d"];
        - Statement::FlushDatabase(_) => Refused ["FLUSH DATABASE d"];
        - Statement::TrimDatabase(_) => Refused ["TRIM DATABASE d"];
        - Statement::TrimDatabaseWal(_) => Refused ["TRIM DATABASE d WAL"];
        - Statement::CheckDatabase(_) => Refused ["CHECK DATABASE d"];
        - Statement::MigrateDatabase { .. } => Refused ["SSMIGRATE DATABASE d"];
        - Statement::DropDamagedFile { .. } => Refused ["DROP DAMAGED FILE '7_1_3.parquet' ON VGROUP 2 DRY RUN"];
        - Statement::ConfirmClock(_) => Refused ["CONFIRM CLOCK"];
        - Statement::Scrub { .. } => Refused ["SCRUB"];
        - Statement::Compact(_) => Refused ["COMPACT DATABASE d"];
        - Statement::KillCompact(_) => Refused ["KILL COMPACT 1"];
        - Statement::KillQuery(_) => Refused ["KILL QUERY '1:1'"];
        - Statement::CreateStable { .. } => Refused ["CREATE STABLE fresh (ts TIMESTAMP, v INT) TAGS (k INT)"];
        - Statement::CreateTable { .. } => Refused ["CREATE TABLE IF NOT EXISTS secret_plain (ts TIMESTAMP, v INT)"];
        - Statement::CreateChildren(_) => Refused ["CREATE TABLE fresh USING m TAGS ('u')"];
        - Statement::DropTables(_) => Refused ["DROP TABLE own", "DROP TABLE IF EXISTS secret_meter"];
        - Statement::DropStable { .. } => Refused ["DROP STABLE m"];
        - Statement::AlterTable { .. } => Refused ["ALTER TABLE secret_meter SET TAG ss_owner = 'u'", "ALTER STABLE m RENAME TAG ss_owner x"];
        - Statement::SetTags(_) => Refused ["ALTER TABLE USING m SET TAG ss_owner = 'u' WHERE ss_owner <> 'u'"];
        - Statement::CreateIndex { .. } => Refused ["CREATE INDEX i ON m (ss_owner)"];
        - Statement::Delete { .. } => Refused ["DELETE FROM m", "DELETE FROM own WHERE ts < NOW"];
        - Statement::CreateView { .. } => Refused ["CREATE OR REPLACE VIEW readings AS SELECT * FROM own"];
        - Statement::DropView { .. } => Refused ["DROP VIEW readings"];
        - Statement::CreateTopic(_) => Refused [
            "CREATE TOPIC fresh AS SELECT v FROM own", "CREATE TOPIC fresh AS STABLE m", "CREATE TOPIC fresh AS DATABASE d"
        ];
        - Statement::ReloadTopic(_) => Refused ["RELOAD TOPIC secret_topic AS SELECT v FROM own"];
        - Statement::DropTopic { .. } => Refused ["DROP TOPIC secret_topic"];
        - Statement::DropConsumerGroup { .. } => Refused ["DROP CONSUMER GROUP g ON secret_topic"];
        - Statement::CreateUser { .. } => Refused ["CREATE USER fresh PASS 'Another_123'"];
        - Statement::AlterUser { .. } => Refused ["ALTER USER u CREATEDB 1"];
        - Statement::DropUser { .. } => Refused ["DROP USER w"];
        - Statement::CreateToken { .. } => Refused ["CREATE TOKEN fresh FROM USER root"];
        - Statement::AlterToken { .. } => Refused ["ALTER TOKEN secret_token ENABLE 0"];
        - Statement::DropToken { .. } => Refused ["DROP TOKEN secret_token"];
        - Statement::Grant { .. } => Refused [
            "GRANT READ ON d.* TO u", "GRANT READ ON d.m TO u", "GRANT READ ON d.secret_plain TO w",
            "GRANT READ ON d.missing TO w", "REVOKE READ ON d.m FROM u", "GRANT SUBSCRIBE ON secret_topic TO u"
        ];
        - Statement::AlterConfig { .. } => Refused ["ALTER ALL DNODES 'tmqMaxTopicNum' '30'"];
    }

    fn show(Show) {
        nested Show::Integration(inner) => show_integration(inner);
        nested Show::Mqtt(inner) => show_mqtt(inner);
        nested Show::Rules(inner) => show_rules(inner);
        - Show::Databases { .. } => Filtered ["SHOW DATABASES", "SHOW USER DATABASES"];
        - Show::Stables { .. } => Filtered ["SHOW STABLES"];
        - Show::Tables { .. } => Filtered ["SHOW TABLES", "SHOW NORMAL TABLES"];
        - Show::Views { .. } => Filtered ["SHOW VIEWS"];
        - Show::Tags(_) => Filtered ["SHOW TAGS FROM own", "SHOW TAGS FROM secret_meter"];
        - Show::TableTags { .. } => Filtered ["SHOW TABLE TAGS FROM m", "SHOW TABLE TAGS FROM secret_stable"];
        - Show::CreateDatabase(_) => Filtered ["SHOW CREATE DATABASE d", "SHOW CREATE DATABASE secret_db"];
        - Show::CreateTable(_) => Filtered ["SHOW CREATE TABLE own", "SHOW CREATE TABLE secret_meter"];
        - Show::CreateStable(_) => Filtered ["SHOW CREATE STABLE m", "SHOW CREATE STABLE secret_stable"];
        - Show::UserPrivileges => Filtered ["SHOW USER PRIVILEGES"];
        - Show::CreateView(_) => Filtered ["SHOW CREATE VIEW readings", "SHOW CREATE VIEW secret_view"];
        - Show::CreateTopic(_) => Refused ["SHOW CREATE TOPIC secret_topic"];
        - Show::CreateStream(_) => Refused ["SHOW CREATE STREAM secret_stream"];
        - Show::CreateMaterializedView(_) => Refused ["SHOW CREATE MATERIALIZED VIEW secret_hourly"];
        - Show::Vgroups { .. } => Refused ["SHOW VGROUPS"];
        - Show::Alive { .. } => Refused ["SHOW d.ALIVE"];
        - Show::DiskInfo { .. } => Refused ["SHOW d.DISK_INFO"];
        - Show::TableDistributed(_) => Refused ["SHOW TABLE DISTRIBUTED m", "SHOW TABLE DISTRIBUTED own"];
        - Show::Rejected(_) => Refused ["SHOW REJECTED VALUES FROM d"];
        - Show::KafkaMappings => Refused ["SHOW KAFKA MAPPINGS"];
        - Show::Topics => Empty ["SHOW TOPICS"];
        - Show::Consumers => Empty ["SHOW CONSUMERS"];
        - Show::Subscriptions { .. } => Empty ["SHOW SUBSCRIPTIONS"];
        - Show::Streams { .. } => Empty ["SHOW STREAMS", "SHOW d.STREAMS"];
        - Show::Tokens => Empty ["SHOW TOKENS"];
        - Show::Compacts => Empty ["SHOW COMPACTS"];
        - Show::Compact(_) => Empty ["SHOW COMPACT 1"];
        - Show::Transaction(_) => Empty ["SHOW TRANSACTION 1"];
        - Show::Vnodes { .. } => Empty ["SHOW VNODES ON DNODE 1"];
        - Show::Functions => Empty ["SHOW FUNCTIONS"];
        - Show::Indexes(_) => Empty ["SHOW INDEXES FROM m", "SHOW INDEXES FROM secret_stable"];
        - Show::Tsmas { .. } => Empty ["SHOW TSMAS"];
        - Show::Users => Harmless ["SHOW USERS"];
        - Show::Variables { .. } => Harmless ["SHOW VARIABLES"];
        - Show::DnodeVariables { .. } => Harmless ["SHOW DNODE 1 VARIABLES"];
        - Show::ClusterAlive => Harmless ["SHOW CLUSTER ALIVE"];
        - Show::Dashboards => Harmless ["SHOW DASHBOARDS"];
        - Show::CreateDashboard(_) => Harmless ["SHOW CREATE DASHBOARD board"];
        // Each of these is all of a table in `SYSTEM_TABLES`.
        - Show::SystemTable(_) => Harmless ["SHOW DNODES", "SHOW QUERIES"];
    }

    fn cluster(Cluster) {
        - Cluster::CreateDnode(_) => Refused ["CREATE DNODE '127.0.0.1:{port}'"];
        - Cluster::DropDnode(..) => Refused ["DROP DNODE 1"];
        - Cluster::CreateMnode(_) => Refused ["CREATE MNODE ON DNODE 1"];
        - Cluster::DropMnode(_) => Refused ["DROP MNODE ON DNODE 1"];
        - Cluster::Redistribute(..) => Refused ["REDISTRIBUTE VGROUP 2 DNODE 1"];
        - Cluster::BalanceVgroups => Refused ["BALANCE VGROUP"];
        - Cluster::BalanceLeaders { .. } => Refused ["BALANCE VGROUP LEADER DATABASE d"];
        - Cluster::SplitVgroup(_) => Refused ["SPLIT VGROUP 2"];
        - Cluster::DropVgroup(_) => Refused ["DROP VGROUP 2 UNSAFE"];
        - Cluster::KillTransaction(_) => Refused ["KILL TRANSACTION 1"];
        - Cluster::FinalizeUpgrade => Refused ["FINALIZE UPGRADE"];
    }

    fn integration(Integration) {
        nested Integration::Source(inner) => source(inner);
        - Integration::Create(_) => Refused [
            "CREATE INTEGRATION fresh TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = 'http://127.0.0.1:{port}')"
        ];
        - Integration::SaveJson { .. } => Refused ["CREATE INTEGRATION FROM JSON '{hook}'"];
        - Integration::CheckJson(_) => Refused ["CHECK INTEGRATION FROM JSON '{hook}'"];
        - Integration::Alter { .. } => Refused ["ALTER INTEGRATION secret_hook RENAME TO fresh"];
        - Integration::Skip { .. } => Refused ["ALTER INTEGRATION secret_hook SKIP TO LATEST"];
        - Integration::Enable(_) => Refused ["ENABLE INTEGRATION secret_hook"];
        - Integration::Disable(_) => Refused ["DISABLE INTEGRATION secret_hook"];
        - Integration::Restart(_) => Refused ["RESTART INTEGRATION secret_hook"];
        - Integration::Check(_) => Refused ["CHECK INTEGRATION secret_hook"];
        - Integration::Drop { .. } => Refused ["DROP INTEGRATION secret_hook"];
        - Integration::RetryDeadLetters(_) => Refused ["RETRY DEAD LETTERS FROM secret_hook"];
    }

    fn source(Source) {
        - Source::Create(_) => Refused [
            "CREATE SOURCE fresh TYPE MQTT WITH ('host' = '127.0.0.1', 'port' = {port}, 'filters' = 'a') INTO DATABASE d FORMAT LINE"
        ];
        - Source::SaveJson { .. } => Refused ["CREATE SOURCE FROM JSON '{source}'"];
        - Source::CheckJson(_) => Refused ["CHECK SOURCE FROM JSON '{source}'"];
        - Source::Alter { .. } => Refused ["ALTER SOURCE secret_source RENAME TO fresh"];
        - Source::Enable(_) => Refused ["ENABLE SOURCE secret_source"];
        - Source::Disable(_) => Refused ["DISABLE SOURCE secret_source"];
        - Source::Restart(_) => Refused ["RESTART SOURCE secret_source"];
        - Source::Check(_) => Refused ["CHECK SOURCE secret_source"];
        - Source::Drop { .. } => Refused ["DROP SOURCE secret_source"];
    }

    fn show_integration(ShowIntegration) {
        nested ShowIntegration::Source(inner) => show_source(inner);
        - ShowIntegration::List { .. } => Empty ["SHOW INTEGRATIONS"];
        - ShowIntegration::Create(_) => Refused ["SHOW CREATE INTEGRATION secret_hook"];
        - ShowIntegration::Json(_) => Refused ["SHOW CREATE INTEGRATION secret_hook AS JSON"];
        - ShowIntegration::Events { .. } => Refused ["SHOW INTEGRATION secret_hook EVENTS"];
        - ShowIntegration::DeadLetters { .. } => Refused ["SHOW DEAD LETTERS FROM secret_hook"];
        - ShowIntegration::Executors => Refused ["SHOW EXECUTORS"];
    }

    fn show_source(ShowSource) {
        - ShowSource::List { .. } => Empty ["SHOW SOURCES"];
        - ShowSource::Create(_) => Refused ["SHOW CREATE SOURCE secret_source"];
        - ShowSource::Json(_) => Refused ["SHOW CREATE SOURCE secret_source AS JSON"];
        - ShowSource::Events { .. } => Refused ["SHOW SOURCE secret_source EVENTS"];
    }

    fn mqtt(Mqtt) {
        - Mqtt::CreateDevice(_) => Refused ["CREATE MQTT DEVICE 'fresh' INTO d.m"];
        - Mqtt::SetToken { .. } => Refused ["ALTER MQTT DEVICE 'secret_device' TOKEN"];
        - Mqtt::SetGateway { .. } => Refused ["ALTER MQTT DEVICE 'secret_device' GATEWAY"];
        - Mqtt::DropDevice { .. } => Refused ["DROP MQTT DEVICE 'secret_device'"];
        - Mqtt::CreateMapping(_) => Refused ["CREATE MQTT MAPPING fresh FOR 'a/+' INTO d.m TABLE 't_${topic[1]}' COLUMNS (*)"];
        - Mqtt::DropMapping { .. } => Refused ["DROP MQTT MAPPING secret_mapping"];
        - Mqtt::Grant { .. } => Refused ["GRANT MQTT SUBSCRIBE '#' TO USER u"];
        - Mqtt::DropSession { .. } => Refused ["DROP MQTT SESSION 'c'"];
    }

    fn show_mqtt(ShowMqtt) {
        - ShowMqtt::Devices { .. } => Refused ["SHOW MQTT DEVICES"];
        - ShowMqtt::Mappings => Refused ["SHOW MQTT MAPPINGS"];
        - ShowMqtt::Grants => Refused ["SHOW MQTT GRANTS"];
        - ShowMqtt::Sessions { .. } => Refused ["SHOW MQTT SESSIONS"];
    }

    fn kafka(Kafka) {
        - Kafka::CreateMapping { .. } => Refused ["CREATE KAFKA MAPPING fresh INTO d.m TABLE 't_${key}' COLUMNS (*)"];
        - Kafka::DropMapping { .. } => Refused ["DROP KAFKA MAPPING secret_records"];
    }

    fn rule(Rule) {
        - Rule::CreateQueue { .. } => Refused ["CREATE QUEUE fresh"];
        - Rule::AlterQueue { .. } => Refused ["ALTER QUEUE secret_queue BIND TOPIC secret_topic"];
        - Rule::DropQueue { .. } => Refused ["DROP QUEUE secret_queue"];
        - Rule::RetryDeadLetters { .. } => Refused ["RETRY DEAD LETTERS FROM QUEUE secret_queue"];
        - Rule::CreateChain { .. } => Refused ["CREATE RULE CHAIN fresh FROM JSON '{}'"];
        - Rule::SetRoot { .. } => Refused ["ALTER RULE CHAIN fresh SET ROOT OF QUEUE secret_queue"];
        - Rule::DropChain { .. } => Refused ["DROP RULE CHAIN fresh"];
        - Rule::CreateAlert(_) => Refused [
            "CREATE ALERT fresh ON own WHEN v > 0", "CREATE ALERT fresh EVERY 5m AS SELECT COUNT(*) AS n FROM m",
            "CREATE ALERT fresh EVERY 5m AS SELECT COUNT(*) AS n FROM readings"
        ];
        - Rule::DropAlert { .. } => Refused ["DROP ALERT high"];
        - Rule::HoldAlert { .. } => Refused ["PAUSE ALERT high"];
        - Rule::ResumeAlert { .. } => Refused ["RESUME ALERT high"];
        - Rule::AckAlarm(_) => Refused ["ACK ALARM '{alarm}'"];
        - Rule::ClearAlarm(_) => Refused ["CLEAR ALARM '{alarm}'"];
    }

    fn show_rules(ShowRules) {
        - ShowRules::Alarms(_) => Filtered ["SHOW ALARMS"];
        - ShowRules::Alerts { .. } => Empty ["SHOW ALERTS"];
        - ShowRules::CreateAlert(_) => Refused ["SHOW CREATE ALERT high"];
        - ShowRules::Queues { .. } => Refused ["SHOW QUEUES"];
        - ShowRules::Partitions(_) => Refused ["SHOW QUEUE secret_queue PARTITIONS"];
        - ShowRules::Events { .. } => Refused ["SHOW QUEUE secret_queue EVENTS"];
        - ShowRules::DeadLetters { .. } => Refused ["SHOW DEAD LETTERS FROM QUEUE secret_queue"];
        - ShowRules::Chains { .. } => Empty ["SHOW RULE CHAINS"];
        - ShowRules::CreateChain(_) => Refused ["SHOW CREATE RULE CHAIN fresh"];
    }

    fn dashboard(Dashboard) {
        - Dashboard::Create { .. } => Refused ["CREATE OR REPLACE DASHBOARD board AS '{\"panels\": []}'"];
        - Dashboard::Drop { .. } => Refused ["DROP DASHBOARD board"];
    }

    fn stream(Stream) {
        - Stream::Create(_) => Refused ["CREATE STREAM fresh INTO sums AS SELECT _wstart, SUM(v) FROM m INTERVAL(1h)"];
        - Stream::Drop { .. } => Refused ["DROP STREAM secret_stream"];
        - Stream::Pause { .. } => Refused ["PAUSE STREAM secret_stream"];
        - Stream::Resume { .. } => Refused ["RESUME STREAM secret_stream"];
        - Stream::CreateView(_) => Refused [
            "CREATE MATERIALIZED VIEW fresh AS SELECT time_bucket('1 hour', ts) AS ts, sum(v) AS total FROM m GROUP BY 1",
            "CREATE OR REPLACE MATERIALIZED VIEW secret_hourly AS SELECT _wstart, max(v) AS total FROM m INTERVAL(1h)"
        ];
        - Stream::RefreshView { .. } => Refused ["REFRESH MATERIALIZED VIEW secret_hourly"];
        - Stream::DropView { .. } => Refused ["DROP MATERIALIZED VIEW secret_hourly"];
    }
}
