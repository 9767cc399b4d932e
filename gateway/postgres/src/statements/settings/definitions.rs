//! The settings that a connection has.

/// A setting, with the spelling of its name that SHOW returns.
pub(super) struct Definition {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
}

/// Which values a setting takes, and what it does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It describes the server.
    ReadOnly,
    /// Any other value than the default would change what Tidemark reads or writes, and is refused.
    OnlyDefault,
    /// It is only kept and shown.
    Text,
    /// As `Text`, for milliseconds.
    Duration,
    Bool,
    Choice(&'static [&'static str]),
    Zone,
    SearchPath,
    StatementTimeout,
    Dialect,
    FloatDigits,
    Encoding,
    DateStyle,
    /// It can only name the user who has logged in.
    User,
}

const ISOLATION: Kind =
    Kind::Choice(&["serializable", "repeatable read", "read committed", "read uncommitted"]);
const LEVELS: Kind = Kind::Choice(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error",
]);

/// The client is sent these after login, and whenever they change.
pub(super) const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

const fn define(name: &'static str, default: &'static str, kind: Kind) -> Definition {
    Definition { name, default, kind }
}

/// In alphabetical order. Those that tune PostgreSQL are here because clients set them unasked.
pub(super) static DEFINITIONS: &[Definition] = &[
    define("application_name", "", Kind::Text),
    define("array_nulls", "on", Kind::OnlyDefault),
    define("backslash_quote", "safe_encoding", Kind::Text),
    define("block_size", "8192", Kind::ReadOnly),
    define("bytea_output", "hex", Kind::OnlyDefault),
    define("check_function_bodies", "on", Kind::Bool),
    define("client_connection_check_interval", "0", Kind::Duration),
    define("client_encoding", "UTF8", Kind::Encoding),
    define("client_min_messages", "notice", LEVELS),
    define("cursor_tuple_fraction", "0.1", Kind::Text),
    define("data_checksums", "on", Kind::ReadOnly),
    define("DateStyle", "ISO, MDY", Kind::DateStyle),
    define("default_table_access_method", "heap", Kind::Text),
    define("default_tablespace", "", Kind::Text),
    define("default_text_search_config", "pg_catalog.simple", Kind::Text),
    define("default_transaction_deferrable", "off", Kind::Bool),
    define("default_transaction_isolation", "read committed", ISOLATION),
    define("default_transaction_read_only", "off", Kind::Bool),
    define("default_with_oids", "off", Kind::OnlyDefault),
    define("effective_cache_size", "4GB", Kind::Text),
    define("enable_bitmapscan", "on", Kind::Bool),
    define("enable_hashagg", "on", Kind::Bool),
    define("enable_hashjoin", "on", Kind::Bool),
    define("enable_indexonlyscan", "on", Kind::Bool),
    define("enable_indexscan", "on", Kind::Bool),
    define("enable_mergejoin", "on", Kind::Bool),
    define("enable_nestloop", "on", Kind::Bool),
    define("enable_seqscan", "on", Kind::Bool),
    define("enable_sort", "on", Kind::Bool),
    define("escape_string_warning", "on", Kind::Bool),
    define("extra_float_digits", "1", Kind::FloatDigits),
    define("from_collapse_limit", "8", Kind::Text),
    define("geqo", "on", Kind::Bool),
    define("idle_in_transaction_session_timeout", "0", Kind::Duration),
    define("idle_session_timeout", "0", Kind::Duration),
    define("in_hot_standby", "off", Kind::ReadOnly),
    define("integer_datetimes", "on", Kind::ReadOnly),
    define("IntervalStyle", "postgres", Kind::OnlyDefault),
    define("is_superuser", "off", Kind::ReadOnly),
    define("jit", "off", Kind::Bool),
    define("join_collapse_limit", "8", Kind::Text),
    define("lc_collate", "C", Kind::ReadOnly),
    define("lc_ctype", "C.UTF-8", Kind::ReadOnly),
    define("lc_messages", "C", Kind::Text),
    define("lc_monetary", "C", Kind::Text),
    define("lc_numeric", "C", Kind::Text),
    define("lc_time", "C", Kind::Text),
    define("lock_timeout", "0", Kind::Duration),
    define("maintenance_work_mem", "64MB", Kind::Text),
    define("max_function_args", "100", Kind::ReadOnly),
    define("max_identifier_length", "63", Kind::ReadOnly),
    define("max_index_keys", "32", Kind::ReadOnly),
    define("max_parallel_workers_per_gather", "2", Kind::Text),
    define("max_prepared_transactions", "0", Kind::ReadOnly),
    define("plan_cache_mode", "auto", Kind::Text),
    define("quote_all_identifiers", "off", Kind::OnlyDefault),
    define("random_page_cost", "4", Kind::Text),
    define("role", "none", Kind::User),
    define("row_security", "on", Kind::Bool),
    define("search_path", "\"$user\", public", Kind::SearchPath),
    define("server_encoding", "UTF8", Kind::ReadOnly),
    define("server_version", "15.0", Kind::ReadOnly),
    define("server_version_num", "150000", Kind::ReadOnly),
    define("session_authorization", "", Kind::User),
    define("session_replication_role", "origin", Kind::Text),
    define("sql_dialect", "standard", Kind::Dialect),
    define("standard_conforming_strings", "on", Kind::OnlyDefault),
    define("statement_timeout", "0", Kind::StatementTimeout),
    define("synchronize_seqscans", "on", Kind::Bool),
    define("synchronous_commit", "on", Kind::Text),
    define("tcp_keepalives_count", "0", Kind::Text),
    define("tcp_keepalives_idle", "0", Kind::Text),
    define("tcp_keepalives_interval", "0", Kind::Text),
    define("tcp_user_timeout", "0", Kind::Duration),
    define("temp_buffers", "8MB", Kind::Text),
    define("TimeZone", "UTC", Kind::Zone),
    define("track_counts", "off", Kind::ReadOnly),
    define("transaction_deferrable", "off", Kind::Bool),
    define("transaction_isolation", "read committed", ISOLATION),
    define("transaction_read_only", "off", Kind::Bool),
    define("transaction_timeout", "0", Kind::Duration),
    define("transform_null_equals", "off", Kind::OnlyDefault),
    define("work_mem", "4MB", Kind::Text),
    define("xmloption", "content", Kind::Text),
];

pub(super) fn find(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.iter().find(|definition| definition.name.eq_ignore_ascii_case(name))
}
