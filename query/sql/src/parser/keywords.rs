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
    for (word, is_common) in common.chain(RESERVED.iter().map(|word| (*word, false))) {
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
