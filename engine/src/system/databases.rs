//! `ins_databases`.

use futures::future::join_all;
use model::{DatabaseOptions, Result, minutes_text};

use super::names::table_names;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) async fn ins_databases(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("create_time", Kind::Time),
            ("vgroups", Kind::Int),
            ("ntables", Kind::Big),
            ("replica", Kind::Tiny),
            ("strict", Kind::Text),
            ("duration", Kind::Text),
            ("keep", Kind::Text),
            ("buffer", Kind::Int),
            ("pagesize", Kind::Int),
            ("pages", Kind::Int),
            ("minrows", Kind::Int),
            ("maxrows", Kind::Int),
            ("comp", Kind::Tiny),
            ("precision", Kind::Text),
            ("status", Kind::Text),
            ("single_stable", Kind::Bool),
            ("cachemodel", Kind::Text),
            ("cachesize", Kind::Int),
            ("wal_level", Kind::Tiny),
            ("wal_fsync_period", Kind::Int),
            ("wal_retention_period", Kind::Int),
            ("wal_retention_size", Kind::Big),
            ("stt_trigger", Kind::Small),
            ("table_prefix", Kind::Small),
            ("table_suffix", Kind::Small),
            ("tsdb_pagesize", Kind::Int),
            ("keep_time_offset", Kind::Int),
            ("wal_unread_period", Kind::Int),
            ("retention_policies", Kind::Text),
        ]);
        for name in ["information_schema", "performance_schema"] {
            let tables = table_names(name).len();
            table.push_named(&[
                ("name", name.into()),
                ("ntables", tables.into()),
                ("precision", "ms".into()),
                ("status", "ready".into()),
            ]);
        }
        let scopes = self.listed_scopes(session, |_| true);
        let statuses = Vec::from_iter(scopes.iter().map(|scope| self.statuses(&scope.info().vgroups)));
        for (scope, statuses) in scopes.iter().zip(join_all(statuses).await) {
            let (info, o) = (scope.info(), &scope.info().options);
            let tables: usize = statuses.iter().flatten().map(|status| status.counts.tables).sum();
            table.push([
                info.name.as_str().into(),
                Cell::Time(info.create_time_ns),
                o.vgroups.into(),
                (!scope.is_restricted()).then_some(tables).into(),
                o.replica.into(),
                "on".into(),
                minutes_text(o.duration_minutes).into(),
                keep_text(o.keep_minutes).into(),
                o.buffer_mib.into(),
                o.pagesize_kib.into(),
                o.pages.into(),
                o.minrows.into(),
                o.maxrows.into(),
                o.comp.into(),
                o.precision.as_str().into(),
                if statuses.iter().all(Result::is_ok) { "ready" } else { "unsynced" }.into(),
                Cell::Bool(o.single_stable),
                o.cache_model.as_str().into(),
                o.cachesize_mib.into(),
                o.wal.level.into(),
                o.wal.fsync_period_ms.into(),
                o.wal.retention_period_s.into(),
                o.wal.retention_size_kib.into(),
                o.stt_trigger.into(),
                o.table_prefix.into(),
                o.table_suffix.into(),
                o.tsdb_pagesize_kib.into(),
                o.keep_time_offset_hours.into(),
                o.wal.unread_period_s.into(),
                policies_text(o).into(),
            ]);
        }
        table
    }
}

/// The stored retention policies with the time for which each keeps its points, such as `'raw' 7d DEFAULT, 'totals' 365d`.
/// `None` if KEEP and DEFAULT_POLICY say it all.
fn policies_text(options: &DatabaseOptions) -> Option<String> {
    let is_plain = |name: &str| {
        name == options.untagged_policy_name() && options.policy_keep_minutes(name) == options.keep_minutes[2]
    };
    let names = || options.policies.list.iter().map(|policy| policy.name.as_str());
    let text = |name: &str| {
        let default = if name == options.default_policy_name() { " DEFAULT" } else { "" };
        format!("{} {}{default}", model::quote_text(name), minutes_text(options.policy_keep_minutes(name)))
    };
    (!names().all(is_plain)).then(|| Vec::from_iter(names().map(text)).join(", "))
}

/// The three tiers of KEEP, given in minutes, as SQL text.
pub(crate) fn keep_text(tiers: [u64; 3]) -> String {
    tiers.map(minutes_text).join(",")
}
