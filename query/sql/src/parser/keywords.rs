//! The keywords of each SQL mode, for an editor's colours and completion.

use model::SqlDialect;

use super::words::{self, PSEUDO, RESERVED};

/// Of queries in both modes, the most common first.
const QUERY: &str = "SELECT FROM WHERE GROUP BY ORDER LIMIT AND OR AS NOT NULL PARTITION INTERVAL DESC ASC HAVING IN IS \
    BETWEEN LIKE JOIN ON LEFT RIGHT INNER OUTER FULL DISTINCT CASE WHEN THEN ELSE END UNION ALL OFFSET OVER ROWS RANGE \
    PRECEDING FOLLOWING UNBOUNDED NULLS TRUE FALSE CAST EXISTS WITH WINDOW INSERT INTO VALUES CREATE SHOW DROP ALTER \
    DELETE DESCRIBE EXPLAIN USE SET TABLE TIMESTAMP DOUBLE FLOAT INT BIGINT SMALLINT VARCHAR DECIMAL";

const DIALECT_QUERY: &str = "FILL SLIDING SESSION STATE_WINDOW EVENT_WINDOW COUNT_WINDOW EXTERNAL_WINDOW TRUE_FOR SURROUND \
    TAGS USING PREV NEXT LINEAR NONE REGEXP";

/// With the words that parse as a name, but then mean something else.
const STANDARD_QUERY: &str = "USING CROSS NATURAL LATERAL ILIKE SIMILAR ESCAPE INTERSECT EXCEPT RECURSIVE FETCH ONLY FILTER \
    WITHIN ANY SOME ARRAY EXTRACT AT ZONE ROLLUP CUBE GROUPING QUALIFY BOOLEAN INTEGER REAL NUMERIC TIMESTAMPTZ \
    CURRENT_TIMESTAMP CURRENT_DATE CURRENT_TIME LOCALTIME LOCALTIMESTAMP CURRENT_USER SESSION_USER USER CURRENT_ROLE \
    CURRENT_SCHEMA CURRENT_CATALOG";

/// Of the other statements, the most common first. Most of them are valid names too.
const STATEMENT: &str = "DATABASE DATABASES STABLE STABLES TABLES TOPIC TOPICS STREAM STREAMS VIEW VIEWS ALERT ALERTS \
    ALARM ALARMS DASHBOARD DASHBOARDS MQTT MAPPING MAPPINGS DEVICE DEVICES INTEGRATION INTEGRATIONS SOURCE SOURCES \
    KAFKA QUEUE QUEUES RULE CHAIN CHAINS TOKEN TOKENS COLUMNS FORMAT SEVERITY NOTIFY NO DATA ACK ACTIVE ANONYMOUS \
    AT_ONCE BIND BLOB CHECK CLEAR CLEARED CLOCK CLOCKS CLOSED COMPOSITE COMPRESS CONFIRM CURRENT DEAD DEFAULT DISABLE \
    DISABLED EARLIEST ENCODE EVENTS EXECUTORS EXPIRED FORCE_WINDOW_CLOSE GATEWAY LATEST LETTERS LEVEL MATERIALIZED \
    PARTITIONS PUBLISH REFRESH REJECTED RELOAD RESTART RETRY ROW SCRUB SCRUBS SESSIONS SILENCE SKIP STATS SUBTABLE TEXT \
    TIME TRIGGER TYPE UNBIND UNTIL ZONE";

/// The other words that the parser looks for, sorted. They are valid names.
const RARE: &str = "ACTIVITY AGG ALLOW_DATETIME ALLOW_DROP ALLOW_TOKEN_NUM ASYNC BIGSERIAL BYTEA \
    CACHESHARDBITS CALC_NOTIFY_ONLY CALL_PER_SESSION CASCADE CHANGEPASS CHAR CHARACTER CONCURRENTLY \
    CONNECT_IDLE_TIME CONNECT_TIME CONSTRAINT CONTINUOUS_WINDOW_CLOSE DAMAGED DATE DEFAULT_POLICY \
    DELETE_OUTPUT_TABLE DELETE_RECALC DRY ERROR EVENT_TYPE EXPIRED_TIME EXTEND EXTRA_INFO \
    FAILED_LOGIN_ATTEMPTS FILL_HISTORY_FIRST FINALIZE FLOAT4 FLOAT8 FORCE_OUTPUT FOREIGN GROUPS \
    IDLE_TIMEOUT IGNORE_DISORDER IGNORE_NODATA_TRIGGER INACTIVE_ACCOUNT_TIME INT2 INT4 INT8 IS_AUDIT JSONB \
    LC_EVENT LINE LOCK LOW_LATENCY_CALC MEDIUMBLOB META_ONLY MOUNTS NODELAY_CREATE_SUBTABLE \
    NOT_ALLOW_DATETIME NOT_ALLOW_HOST NO_ZEROTH OBJECTS OF OUTPUT_SUBTABLE PASSWORD_GRACE_TIME \
    PASSWORD_LIFE_TIME PASSWORD_LOCK_TIME PASSWORD_REUSE_MAX PASSWORD_REUSE_TIME PERIOD PRE_FILTER \
    PROVIDER PUBLIC RECALCULATE REFERENCES REPLICAS RESTRICT ROLE ROLES ROOT RSMA RSMAS RUN S3_CHUNKPAGES \
    S3_CHUNKSIZE S3_COMPACT S3_KEEPLOCAL SAMPLE SCALAR SCAN SCANS SCHEMA SECURE_DELETE SECURITY_LEVEL \
    SERIAL SESSION_PER_USER SMALLSERIAL SSMIGRATE SSMIGRATES SS_CHUNKPAGES SS_COMPACT SS_KEEPLOCAL STOP \
    STREAM_OPTIONS TIERING TOTPSEED TRUNCATE UNIQUE UNLOCK UNSET UPGRADE UUID VARYING VERSION VIRTUAL \
    VNODE_PER_CALL VTABLES WAL WAL_UNREAD_PERIOD WITHOUT XNODES ZEROTH_STATE";

/// A word of a SQL mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keyword {
    /// In upper case.
    pub word: &'static str,
    /// Whether it is a keyword also within a query, where the others are names.
    pub is_in_queries: bool,
    /// Whether it is likelier than a function that starts with the same letters.
    pub is_common: bool,
}

/// Each keyword of `dialect` once, the common ones first.
#[must_use]
pub fn keywords(dialect: SqlDialect) -> Vec<Keyword> {
    let is_standard = dialect == SqlDialect::Standard;
    let of_queries = [QUERY, if is_standard { STANDARD_QUERY } else { DIALECT_QUERY }];
    let of_queries = of_queries.into_iter().flat_map(str::split_whitespace);
    let mut keywords =
        Vec::from_iter(of_queries.map(|word| Keyword { word, is_in_queries: true, is_common: true }));
    let common = STATEMENT.split_whitespace().map(|word| (word, true));
    let others = RESERVED.iter().copied().chain(RARE.split_whitespace());
    for (word, is_common) in common.chain(others.map(|word| (word, false))) {
        if keywords.iter().all(|known| known.word != word) {
            keywords.push(Keyword { word, is_in_queries: !is_standard && !words::is_name(word), is_common });
        }
    }
    keywords
}

/// The columns that a query of `dialect` can read although no table declares them.
#[must_use]
pub fn pseudo_columns(dialect: SqlDialect) -> Vec<&'static str> {
    let of_dialect = PSEUDO.iter().copied().filter(|_| dialect != SqlDialect::Standard);
    ["tbname"].into_iter().chain(of_dialect).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_that_the_parser_looks_for_is_a_keyword() {
        let functions = ["COLS", "ELAPSED", "REGEXP_REPLACE", "TWA"];
        let known = [keywords(SqlDialect::Tdengine), keywords(SqlDialect::Standard)].concat();
        let parser = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/parser");
        let files = [parser.join("stream"), parser].into_iter().flat_map(|it| it.read_dir().unwrap());
        // These files recognize words only to refuse them.
        let refuses =
            |path: &std::path::Path| path.ends_with("unsupported.rs") || path.ends_with("mode_hint.rs");
        let mut words = Vec::new();
        for path in files.map(|file| file.unwrap().path()).filter(|path| path.is_file() && !refuses(path)) {
            let text = std::fs::read_to_string(path).unwrap();
            let code = text.split("mod tests {").next().unwrap();
            let is_word = |part: &&str| {
                part.len() > 1
                    && part.starts_with(|c: char| c.is_ascii_uppercase())
                    && part.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
            };
            words.extend(code.split('"').filter(is_word).map(str::to_owned));
        }
        assert!(words.iter().any(|word| word == "MATERIALIZED"));
        words.retain(|word| !functions.contains(&word.as_str()) && known.iter().all(|it| it.word != word));
        assert_eq!(words, [""; 0], "add them to RARE");
    }

    #[test]
    fn each_mode_has_its_own_keywords_once() {
        let in_queries = |dialect, word| {
            let found = keywords(dialect).into_iter().filter(|keyword| keyword.word == word);
            Vec::from_iter(found.map(|keyword| keyword.is_in_queries))
        };
        assert_eq!(in_queries(SqlDialect::Tdengine, "SLIMIT"), [true]);
        assert_eq!(in_queries(SqlDialect::Standard, "SLIMIT"), [false]);
        assert_eq!(in_queries(SqlDialect::Tdengine, "USER"), [false]);
        assert_eq!(in_queries(SqlDialect::Standard, "USER"), [true]);
        assert!(in_queries(SqlDialect::Tdengine, "LATERAL").is_empty());
    }
}
