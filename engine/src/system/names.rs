//! The names of the system databases and their tables.

use super::empty;

/// The tables that can have rows.
const TABLES: &[&str] = &[
    "ins_clocks",
    "ins_cluster",
    "ins_columns",
    "ins_compact_details",
    "ins_compacts",
    "ins_configs",
    "ins_databases",
    "ins_disk_usage",
    "ins_dnode_variables",
    "ins_dnodes",
    "ins_filesets",
    "ins_grants",
    "ins_mnodes",
    "ins_scrubs",
    "ins_stables",
    "ins_streams",
    "ins_subscriptions",
    "ins_tables",
    "ins_tags",
    "ins_tiering",
    "ins_tokens",
    "ins_topics",
    "ins_transaction_details",
    "ins_user_privileges",
    "ins_users",
    "ins_users_full",
    "ins_variables",
    "ins_vgroups",
    "ins_views",
    "ins_vnodes",
    "perf_apps",
    "perf_connections",
    "perf_consumers",
    "perf_queries",
    "perf_trans",
];

/// The tables about the installation, which a user with `SYSINFO 0` may not read.
#[rustfmt::skip]
const SYSINFO_TABLES: &[&str] = &[
    "ins_anodes", "ins_arbgroups", "ins_bnodes", "ins_clocks", "ins_cluster", "ins_configs", "ins_disk_usage",
    "ins_dnode_variables", "ins_dnodes", "ins_encryptions", "ins_filesets", "ins_grants", "ins_grants_full",
    "ins_grants_logs", "ins_machines", "ins_mnodes", "ins_modules", "ins_qnodes", "ins_snodes", "ins_user_privileges",
    "ins_users", "ins_users_full", "ins_variables", "ins_vgroups", "ins_vnodes", "ins_xnodes", "ins_scrubs",
    "ins_tiering",
];

/// Whether reading a system table needs SYSINFO.
pub(super) fn needs_sysinfo(table: &str) -> bool {
    SYSINFO_TABLES.contains(&table)
}

/// Whether `database` is one of the two that hold system tables.
pub(crate) fn is_system(database: &str) -> bool {
    database.eq_ignore_ascii_case("information_schema") || database.eq_ignore_ascii_case("performance_schema")
}

/// The database that holds a system table.
pub(crate) fn database_of(table: &str) -> &'static str {
    if table.starts_with("perf_") { "performance_schema" } else { "information_schema" }
}

/// The tables of a system database.
pub(super) fn table_names(database: &str) -> Vec<&'static str> {
    let all = TABLES.iter().copied().chain(empty::TABLES.iter().map(|(name, _)| *name));
    all.filter(|table| database_of(table).eq_ignore_ascii_case(database)).collect()
}
