//! The KEEP of a stream's source: when it deletes rows, and whether it holds the stream's windows.

use std::collections::BTreeMap;

use mnode::Database;
use model::horizon::ExpiryHold;
use model::stream::Stream;
use model::{DatabaseOptions, Precision, TableUid, TimeUnit, minutes_text};
use query::ast::{CreateStream, SetExpr, Window, WindowDuration};

const MINUTE_NS: i128 = 60_000_000_000;
const HOUR_NS: i128 = 60 * MINUTE_NS;
const DAY_NS: i128 = 24 * HOUR_NS;

/// A vgroup can accept a row for this long after it has expired, because the write took time or a clock is behind.
pub(crate) const WRITE_MARGIN_NS: i64 = 60_000_000_000;
/// How often a stream tries to advance its horizons while a window needs expired rows.
const RETRY_NS: i64 = 3_600_000_000_000;

/// The effective KEEP of the source's tables, or of the target's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SourceKeep {
    pub shortest_minutes: u64,
    pub longest_minutes: u64,
    /// That of the children without their own. If that depends on their retention policy, the shortest.
    pub usual_minutes: u64,
    /// Whether it does. Only the vgroups know the policy of each child.
    pub depends_on_policy: bool,
    /// Differs if that of any table does. Checkpoints store it.
    pub digest: u64,
}

impl SourceKeep {
    pub(crate) fn of(stream: &Stream, database: &Database) -> Self {
        let policy = sole_policy(database, stream.source_relation());
        Self::new(
            &database.info.options,
            stream.source_parent,
            &stream.source_table,
            stream.source_uid,
            policy,
        )
    }

    /// The same for the tables of the target, which is in `database`.
    pub(crate) fn of_target(stream: &Stream, database: &Database) -> Self {
        let policy = sole_policy(database, stream.target_uid);
        Self::new(&database.info.options, None, &stream.target_table, stream.target_uid, policy)
    }

    /// Differs if another KEEP may allow work that was left undone. The target's counts while it hides more than the source's.
    pub(crate) const fn digest_with(self, target: Self) -> u64 {
        if target.shortest_minutes < self.longest_minutes {
            mix(self.digest, target.digest)
        } else {
            self.digest
        }
    }

    /// `parent` is the super table of a child. `policy` is the schema's [`model::TableSchema::sole_policy`].
    pub(crate) fn new(
        options: &DatabaseOptions,
        parent: Option<TableUid>,
        name: &str,
        uid: TableUid,
        policy: Option<&str>,
    ) -> Self {
        let (keeps, relation) = (&options.table_keeps, parent.unwrap_or(uid));
        let own = keeps.of_table(parent, name, uid).map(|own| options.effective_keep_minutes(Some(own)));
        let shortest = own.unwrap_or_else(|| options.shortest_inherited_minutes(Some(relation), policy));
        let longest = own.unwrap_or_else(|| options.inherited_keep_minutes(Some(relation), policy));
        let depends_on_policy = shortest < longest;
        let mut keep = Self {
            shortest_minutes: shortest,
            longest_minutes: longest,
            usual_minutes: shortest,
            depends_on_policy,
            digest: if depends_on_policy { options.keep_digest(relation) } else { longest },
        };
        for child in keeps.stables.get(&uid).into_iter().flat_map(|stable| stable.children.values()) {
            let minutes = options.effective_keep_minutes(Some(child.minutes));
            keep.shortest_minutes = keep.shortest_minutes.min(minutes);
            keep.longest_minutes = keep.longest_minutes.max(minutes);
            for value in [child.uid.0, minutes] {
                keep.digest = mix(keep.digest, value);
            }
        }
        keep
    }
}

/// The policy of all tables of a super table or normal table, unless they can differ.
fn sole_policy(database: &Database, relation: TableUid) -> Option<&'static str> {
    database.stable_by_uid(relation).map_or(Some(""), |stable| stable.schema.sole_policy())
}

const fn mix(digest: u64, value: u64) -> u64 {
    digest.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31) ^ value
}

/// The children of the source that have their own KEEP, with its effective value.
pub(crate) fn own_keeps<'a>(stream: &Stream, options: &'a DatabaseOptions) -> BTreeMap<&'a str, u64> {
    let children =
        options.table_keeps.stables.get(&stream.source_uid).into_iter().flat_map(|of| &of.children);
    children.map(|(name, keep)| (name.as_str(), options.effective_keep_minutes(Some(keep.minutes)))).collect()
}

/// An expiry at `now_ns` deletes the earlier rows of a table with this KEEP. It deletes whole time buckets.
pub(crate) fn cut_off(options: &DatabaseOptions, keep_minutes: u64, now_ns: i64) -> i64 {
    let edge = *options.accepted_ticks_within(keep_minutes, now_ns).start();
    edge.saturating_sub(edge.rem_euclid(options.duration_ticks().max(1)))
}

/// When the stream has to advance its horizons, because expiry would delete more than the valid `hold` allows.
pub(crate) fn advance_due_ns(stream: &Stream, options: &DatabaseOptions, hold: Option<ExpiryHold>) -> i64 {
    let Some(ExpiryHold { until_ns, checked_ns, .. }) = hold else { return i64::MIN };
    let until_next_bucket = |minutes: u64| {
        let edge = *options.accepted_ticks_within(minutes, until_ns).start();
        cut_off(options, minutes, until_ns).saturating_add(options.duration_ticks()).saturating_sub(edge)
    };
    // The source may lack some of the policies, which only costs a check.
    let any = SourceKeep::new(options, stream.source_parent, &stream.source_table, stream.source_uid, None);
    let policies =
        options.shorter_policies().map(|(_, minutes)| minutes).chain([options.effective_keep_minutes(None)]);
    let keeps = own_keeps(stream, options).into_values().chain(policies.filter(|_| any.depends_on_policy));
    let ticks = keeps.map(until_next_bucket).fold(until_next_bucket(any.usual_minutes), i64::min);
    let due_ns = until_ns
        .saturating_add(ticks.saturating_mul(options.precision.ns_per_tick()))
        .saturating_add(WRITE_MARGIN_NS);
    if due_ns > checked_ns { due_ns } else { checked_ns.saturating_add(RETRY_NS) }
}

/// Why a KEEP cannot hold the windows of a stream, and what helps.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooLong {
    pub cause: String,
    pub remedy: String,
}

impl TooLong {
    /// `None` if an INTERVAL closes before its first row expires, and for other windows.
    pub(crate) fn check(create: &CreateStream, precision: Precision, keep_minutes: u64) -> Option<Self> {
        let SetExpr::Select(select) = &create.query.body else { return None };
        let Some(Window::Interval { interval, .. }) = &select.window else { return None };
        let needed_ns = longest_ns(*interval, precision)? + i128::from(create.watermark_ns);
        let with = if create.watermark_ns > 0 { " with its WATERMARK" } else { "" };
        (needed_ns >= i128::from(keep_minutes) * MINUTE_NS).then(|| Self {
            cause: format!(
                "the INTERVAL{with} is too long for KEEP {} of the source",
                minutes_text(keep_minutes)
            ),
            remedy: format!(
                "write shorter windows, such as days, to a table with a longer KEEP and create a second stream on that, \
                 or raise the source's KEEP to {}d",
                needed_ns / DAY_NS + 1
            ),
        })
    }
}

/// A calendar unit can have an hour more when daylight saving ends.
fn longest_ns(interval: WindowDuration, precision: Precision) -> Option<i128> {
    let ticks_ns = |ticks: i64| i128::from(ticks) * i128::from(precision.ns_per_tick());
    match interval {
        WindowDuration::Ticks(ticks) => Some(ticks_ns(ticks)),
        WindowDuration::Literal(length) => match length.months() {
            Some(months) => {
                Some((i128::from(months / 12) * 366 + i128::from(months % 12) * 31) * DAY_NS + HOUR_NS)
            }
            None => {
                let is_local = matches!(length.unit, TimeUnit::Day | TimeUnit::Week);
                Some(ticks_ns(length.ticks(precision)?) + if is_local { HOUR_NS } else { 0 })
            }
        },
        WindowDuration::Auto => None,
    }
}

#[cfg(test)]
mod tests {
    use query::parser::parse_create_stream;

    use super::*;

    #[test]
    fn keep_must_exceed_the_longest_window_and_the_watermark() {
        for (options, window, days) in [
            ("", "INTERVAL(1d)", 2),
            ("WATERMARK 23h", "INTERVAL(1d)", 3),
            ("", "INTERVAL(48h) SLIDING(1h)", 3),
            ("", "INTERVAL(1n)", 32),
            ("", "INTERVAL(1y)", 367),
        ] {
            let sql = format!("CREATE STREAM s {options} INTO r AS SELECT COUNT(*) FROM t {window}");
            let create = parse_create_stream(&sql).unwrap();
            let check = |days: u64| TooLong::check(&create, Precision::Ms, days * 24 * 60);
            assert_eq!(check(days), None, "{sql}");
            assert!(check(days - 1).unwrap().remedy.ends_with(&format!(" {days}d")), "{sql}");
        }
    }
}
