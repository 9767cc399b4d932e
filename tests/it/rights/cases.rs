//! The table of statements. `{db}` and `{topic}` are what they are about, `{role}` is who gives them.

/// Allowed.
const OK: u16 = 0;
/// Permission denied or target object not exist.
const DENIED: u16 = 0x2644;
/// Insufficient privilege for operation.
const PRIVILEGE: u16 = 0x0303;

/// A statement, and the code that each role of [`super::people::ROLES`] gets.
pub struct Case {
    pub sql: &'static str,
    pub codes: [u16; 7],
}

/// Code of those that know of the database by a right of its own kind: reader, writer, owner, past; the others do not.
const fn seen(reader: u16, writer: u16, owner: u16, past: u16, root: u16) -> [u16; 7] {
    [DENIED, reader, writer, DENIED, owner, past, root]
}

/// Who sees the database.
const SEES: [u16; 7] = seen(OK, OK, OK, OK, OK);
const READS: [u16; 7] = seen(OK, DENIED, OK, DENIED, OK);
const WRITES: [u16; 7] = seen(DENIED, OK, DENIED, DENIED, OK);
/// Its owner is root.
const OWNS: [u16; 7] = seen(PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, OK);
const ALL: [u16; 7] = [OK; 7];
const ROOT: [u16; 7] = [PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, OK];
/// Another user's token appears not to exist.
const FOREIGN_TOKEN: [u16; 7] = [0x6F21, 0x6F21, 0x6F21, 0x6F21, 0x6F21, 0x6F21, OK];
const FOREIGN_STREAM: [u16; 7] = [0x03F1, 0x03F1, 0x03F1, 0x03F1, 0x03F1, 0x03F1, OK];
const FOREIGN_CHAIN: [u16; 7] = [0x7127, 0x7127, 0x7127, 0x7127, 0x7127, 0x7127, OK];
/// Another user's alert exists only for those who read its database.
const fn foreign_alert(reader: u16) -> [u16; 7] {
    [0x7127, reader, 0x7127, 0x7127, reader, 0x7127, OK]
}

const fn case(sql: &'static str, codes: [u16; 7]) -> Case {
    Case { sql, codes }
}

const fn on_topic(subscriber: u16, owner: u16, past: u16, root: u16) -> [u16; 7] {
    [PRIVILEGE, PRIVILEGE, PRIVILEGE, subscriber, owner, past, root]
}

/// What INSERT is is seen before there is a tree.
pub const INSERTS: &[Case] = &[
    case("INSERT INTO {db}.t VALUES (now, 1)", WRITES),
    case("INSERT INTO {db}.i_{role} USING {db}.s TAGS (1) VALUES (now, 1)", WRITES),
];

pub const CASES: &[Case] = &[
    case("CREATE DATABASE made_{role}", ROOT),
    case("CREATE DATABASE IF NOT EXISTS {db}", ROOT),
    case("ALTER DATABASE {db} WAL_RETENTION_PERIOD 7200", OWNS),
    case("DROP DATABASE gone", seen(PRIVILEGE, PRIVILEGE, PRIVILEGE, DENIED, OK)),
    case("FLUSH DATABASE {db}", WRITES),
    case("TRIM DATABASE {db}", WRITES),
    case("TRIM DATABASE {db} WAL", OWNS),
    case("CHECK DATABASE {db}", OWNS),
    case("CONFIRM CLOCK", ROOT),
    case("SCRUB", ROOT),
    case("SCRUB WITH OBJECTS", ROOT),
    // The server has no cold store.
    case("SSMIGRATE DATABASE {db}", seen(DENIED, 0x6F0F, DENIED, DENIED, 0x6F0F)),
    case("FINALIZE UPGRADE", ROOT),
    case("COMPACT {db}.VGROUPS IN (99999)", seen(DENIED, 0x0503, DENIED, DENIED, 0x0503)),
    case("KILL COMPACT 99", [0x0118; 7]),
    case("KILL QUERY '1:99'", [0x0118; 7]),
    case("SHOW QUERIES", ALL),
    case("SET sql_dialect = 'tdengine'", ALL),
    case("CREATE STABLE {db}.s_{role} (ts TIMESTAMP, v INT) TAGS (g INT)", WRITES),
    case("CREATE TABLE {db}.n_{role} (ts TIMESTAMP, v INT)", WRITES),
    case("CREATE TABLE {db}.c_{role} USING {db}.s TAGS (1)", WRITES),
    case("DROP TABLE IF EXISTS {db}.x_{role}", WRITES),
    case("DROP STABLE IF EXISTS {db}.y_{role}", WRITES),
    case("ALTER TABLE {db}.t COMMENT '{role}'", WRITES),
    case("ALTER STABLE {db}.s COMMENT '{role}'", WRITES),
    case("ALTER TABLE USING {db}.s SET TAG g = 6 WHERE g = 5", WRITES),
    case("ALTER TABLE {db}.c_{role} SET TAG g = 2 {db}.c_{role} SET TAG g = 1", WRITES),
    case("CREATE INDEX i ON {db}.s (g)", WRITES),
    case("DROP INDEX i", ALL),
    case("SET TIMEZONE 'UTC'", ALL),
    case("DESCRIBE {db}.t", seen(OK, OK, OK, DENIED, OK)),
    case("DELETE FROM {db}.t WHERE ts < 1000", WRITES),
    case("DELETE FROM {db}.s WHERE ts < 1000 AND g = 5", WRITES),
    case("SELECT * FROM {db}.t", READS),
    case("SELECT tbname FROM {db}.s", READS),
    case("EXPLAIN SELECT * FROM {db}.t", READS),
    case("CREATE TOPIC q_{role} AS SELECT ts, v FROM {db}.t", READS),
    case("CREATE TOPIC s_{role} AS STABLE {db}.s", READS),
    case("CREATE TOPIC d_{role} AS DATABASE {db}", READS),
    case("CREATE TOPIC IF NOT EXISTS {topic} AS DATABASE {db}", [DENIED, 0x03E0, DENIED, OK, OK, OK, OK]),
    case("RELOAD TOPIC z_{role} AS SELECT ts FROM {db}.t", on_topic(PRIVILEGE, OK, DENIED, OK)),
    case("DROP TOPIC z_{role}", on_topic(PRIVILEGE, OK, OK, OK)),
    case("DROP TOPIC FORCE {topic}_", on_topic(PRIVILEGE, PRIVILEGE, PRIVILEGE, 0x03E1)),
    case("DROP TOPIC IF EXISTS {topic}_", ALL),
    case("DROP CONSUMER GROUP g ON {topic}", on_topic(PRIVILEGE, 0x03E8, 0x03E8, 0x03E8)),
    case("CREATE USER u_{role} PASS 'Secret-1'", ROOT),
    case("ALTER USER other PASS 'Secret-2'", ROOT),
    case("ALTER USER nosuch PASS 'Secret-2'", [0x0303, 0x0303, 0x0303, 0x0303, 0x0303, 0x0303, 0x0351]),
    case("ALTER USER other ENABLE 1", ROOT),
    case("ALTER USER `{role}` SYSINFO 1 CREATEDB 1", ROOT),
    case("CREATE TOKEN k_{role} FROM USER `{role}`", ALL),
    case("CREATE TOKEN k FROM USER other", ROOT),
    case("ALTER TOKEN k_{role} TTL 1", ALL),
    case("ALTER TOKEN k TTL 1", FOREIGN_TOKEN),
    case("SHOW TOKENS", ALL),
    case("DROP TOKEN k_{role}", ALL),
    case("DROP TOKEN k", FOREIGN_TOKEN),
    case("DROP USER IF EXISTS nosuch", ROOT),
    case("GRANT READ ON {db}.* TO other", OWNS),
    case("REVOKE READ ON {db}.* FROM other", OWNS),
    case("GRANT READ ON {db}.* WITH g = 1 TO other", OWNS),
    case("REVOKE READ ON {db}.* WITH g = 1 FROM other", OWNS),
    case("GRANT READ ON *.* TO other", ROOT),
    case("REVOKE READ ON *.* FROM other", ROOT),
    case("GRANT SUBSCRIBE ON {topic} TO other", on_topic(PRIVILEGE, OK, OK, OK)),
    case("REVOKE SUBSCRIBE ON {topic} FROM other", on_topic(PRIVILEGE, OK, OK, OK)),
    case("GRANT CREATE INTEGRATION TO other", ROOT),
    case("REVOKE CREATE INTEGRATION FROM other", ROOT),
    case("DROP INTEGRATION IF EXISTS nosuch", ALL),
    case(
        "CREATE SOURCE src TYPE KAFKA DISABLED WITH ('bootstrapServers' = '127.0.0.1:1', 'topics' = 't') \
         INTO DATABASE {db} FORMAT LINE",
        ROOT,
    ),
    case("ALTER SOURCE src SET ('topics' = 'u')", ROOT),
    case("SHOW SOURCES", ALL),
    case("SHOW CREATE SOURCE src", ROOT),
    case("SHOW SOURCE src EVENTS", ROOT),
    case("RETRY DEAD LETTERS FROM src", ROOT),
    case("DROP SOURCE src", ROOT),
    case("CREATE MQTT DEVICE 'sensor' INTO {db}.s", ROOT),
    case("ALTER MQTT DEVICE 'sensor' TOKEN", ROOT),
    case("ALTER MQTT DEVICE 'sensor' GATEWAY", ROOT),
    case("GRANT MQTT PUBLISH 'a/#' TO sensor", ROOT),
    case("REVOKE MQTT PUBLISH 'a/#' FROM sensor", ROOT),
    case("DROP MQTT DEVICE 'sensor'", ROOT),
    case("CREATE MQTT MAPPING m FOR 'a/+' INTO {db}.s TABLE 'm' COLUMNS (v = '$[v]')", ROOT),
    case("DROP MQTT MAPPING m", ROOT),
    case("SHOW MQTT DEVICES", ROOT),
    case("SHOW MQTT MAPPINGS", ROOT),
    case("SHOW MQTT GRANTS", ROOT),
    case("SHOW MQTT SESSIONS", ROOT),
    case("DROP MQTT SESSION IF EXISTS 'nosuch'", ROOT),
    case("CREATE KAFKA MAPPING produced INTO DATABASE {db} FORMAT LINE", ROOT),
    case("DROP KAFKA MAPPING produced", ROOT),
    case("SHOW KAFKA MAPPINGS", ROOT),
    case("CREATE DASHBOARD d_{role} AS '{}'", ALL),
    case("CREATE OR REPLACE DASHBOARD d_root AS '{ }'", ROOT),
    case("SHOW DASHBOARDS", ALL),
    case("SHOW CREATE DASHBOARD d_root", ALL),
    case("DROP DASHBOARD d_root", ROOT),
    case("DROP DASHBOARD IF EXISTS d_{role}", ALL),
    case("RESET QUERY CACHE", ALL),
    case("ALTER ALL DNODES 'tmqMaxTopicNum' '50'", ROOT),
    case(
        "DROP DAMAGED FILE '7_0_1.parquet' ON VGROUP 9999",
        [
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            model::Code::VgroupNotExist.number(),
        ],
    ),
    case(
        "DROP VGROUP 9999 UNSAFE",
        [
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            PRIVILEGE,
            model::Code::VgroupNotExist.number(),
        ],
    ),
    case("KILL TRANSACTION 99", [PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, 0x0100]),
    case("DROP DNODE 99", [PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, PRIVILEGE, 0x0100]),
    case("SHOW DATABASES", ALL),
    case("SHOW {db}.STABLES", SEES),
    case("SHOW {db}.TABLES", SEES),
    case("SHOW CREATE DATABASE {db}", SEES),
    case("SHOW CREATE TABLE {db}.t", READS),
    case("SHOW CREATE STABLE {db}.s", READS),
    case("SHOW CREATE TOPIC {topic}", on_topic(OK, OK, OK, OK)),
    case("SHOW TAGS FROM {db}.c", READS),
    case("SHOW TABLE TAGS FROM {db}.s", READS),
    case("SHOW {db}.VGROUPS", SEES),
    case("SHOW VGROUPS", [0x2616; 7]),
    case("SHOW TOPICS", ALL),
    case("SHOW CONSUMERS", ALL),
    case("SHOW SUBSCRIPTIONS", ALL),
    case("SHOW USERS", ALL),
    case("SHOW USER PRIVILEGES", ALL),
    case("SHOW VARIABLES", ALL),
    case("SHOW COMPACTS", ALL),
    case("SHOW COMPACT 99", ALL),
    case("SHOW DNODES", ALL),
    case("SHOW CLOCKS", ALL),
    case("SHOW SCRUBS", ALL),
    case("SHOW TIERING", ALL),
    case("SHOW INTEGRATIONS", ALL),
    case("CREATE QUEUE q WITH ('partitions' = 1)", ROOT),
    case("ALTER QUEUE q SET ('retries' = 1)", ROOT),
    case("ALTER QUEUE q BIND TOPIC {topic}", ROOT),
    case("ALTER QUEUE q SKIP PARTITION 0 TO VERSION 0", ROOT),
    case("SHOW QUEUES", ROOT),
    case("RETRY DEAD LETTERS FROM QUEUE q", ROOT),
    case("SHOW QUEUE q PARTITIONS", ROOT),
    case("ALTER QUEUE q UNBIND TOPIC {topic}", ROOT),
    case(r#"CREATE RULE CHAIN c FROM JSON '{"ruleChain":{"name":"c"},"metadata":{"nodes":[]}}'"#, ROOT),
    case("ALTER RULE CHAIN c SET ROOT OF QUEUE q", ROOT),
    case("SHOW RULE CHAINS", ALL),
    case("SHOW CREATE RULE CHAIN c", FOREIGN_CHAIN),
    case("DROP QUEUE q", ROOT),
    case("DROP RULE CHAIN c", FOREIGN_CHAIN),
    case("CREATE ALERT a_{role} ON {db}.t WHEN v > 5", READS),
    case(
        "CREATE OR REPLACE ALERT a_root ON {db}.s WHEN NO DATA FOR 1d",
        seen(PRIVILEGE, DENIED, PRIVILEGE, DENIED, OK),
    ),
    case("SHOW ALERTS", ALL),
    case("SHOW CREATE ALERT a_root", foreign_alert(OK)),
    case("SILENCE ALERT a_root FOR 1h", foreign_alert(PRIVILEGE)),
    case("RESUME ALERT a_root", foreign_alert(PRIVILEGE)),
    case("DROP ALERT a_root", foreign_alert(PRIVILEGE)),
    case("DROP ALERT IF EXISTS a_{role}", ALL),
    case("SHOW ALARMS", ALL),
    case("SHOW REJECTED VALUES", ALL),
    case("SHOW FUNCTIONS", ALL),
    case(
        "CREATE STREAM m_{role} INTO {db}.m_{role} AS SELECT ts, v FROM {db}.t",
        seen(DENIED, DENIED, DENIED, DENIED, OK),
    ),
    case("SHOW STREAMS", ALL),
    case("SHOW {db}.STREAMS", ALL),
    case("SHOW CREATE STREAM m_root", FOREIGN_STREAM),
    case("PAUSE STREAM m_root", FOREIGN_STREAM),
    case("RESUME STREAM m_root", FOREIGN_STREAM),
    case("DROP STREAM m_root", FOREIGN_STREAM),
    case(
        "CREATE MATERIALIZED VIEW {db}.mv AS SELECT COUNT(*) AS n FROM {db}.t INTERVAL(1h) WITH NO DATA",
        seen(DENIED, DENIED, DENIED, DENIED, OK),
    ),
    case("SHOW CREATE MATERIALIZED VIEW {db}.mv", FOREIGN_STREAM),
    case("REFRESH MATERIALIZED VIEW {db}.mv", FOREIGN_STREAM),
    case("DROP MATERIALIZED VIEW {db}.mv", FOREIGN_STREAM),
    case("SHOW VNODES ON DNODE 1", ALL),
    case("SHOW DNODE 1 VARIABLES", ALL),
    case("SHOW TRANSACTION 1", ALL),
    case("SHOW CLUSTER ALIVE", ALL),
    case("SHOW INDEXES FROM {db}.s", SEES),
    case("CREATE VIEW {db}.v_{role} AS SELECT 1", WRITES),
    case("CREATE VIEW {db}.over_t AS SELECT * FROM t", seen(DENIED, DENIED, DENIED, DENIED, OK)),
    case("SELECT * FROM {db}.over_t", READS),
    case("DESCRIBE {db}.over_t", READS),
    case("SHOW CREATE VIEW {db}.over_t", READS),
    case("SHOW {db}.VIEWS", SEES),
    case("DROP VIEW IF EXISTS {db}.v_{role}", WRITES),
    case("SHOW {db}.TSMAS", SEES),
    case("SHOW {db}.ALIVE", SEES),
    case("SHOW {db}.DISK_INFO", seen(OK, OK, OK, DENIED, OK)),
    case("SHOW TABLE DISTRIBUTED {db}.s", READS),
    // Last: it changes what the others mean.
    case("USE {db}", SEES),
];
