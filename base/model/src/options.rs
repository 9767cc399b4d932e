//! Options of a database: defaults here, spelling and the ranges of single ones in the SQL crate.

use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    AcceptedTimes, Code, Error, Policies, Precision, Result, RetentionPolicy, TableKeeps, TableUid, Zone,
    format_timestamp,
};

/// Everything CREATE DATABASE can say that Tidemark keeps. Options that only tune TDengine's own files are kept to be
/// shown and have no effect; `docs/sql.md` lists them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseOptions {
    /// VGROUPS, 1..=1024.
    pub vgroups: u32,
    /// PRECISION.
    pub precision: Precision,
    /// REPLICA.
    pub replica: u8,
    /// BUFFER: memtable budget of one vnode in MiB.
    pub buffer_mib: u32,
    /// PAGES (shown only).
    pub pages: u32,
    /// PAGESIZE in KiB (shown only).
    pub pagesize_kib: u32,
    /// TSDB_PAGESIZE in KiB (shown only).
    pub tsdb_pagesize_kib: u32,
    /// CACHEMODEL.
    pub cache_model: CacheModel,
    /// CACHESIZE in MiB.
    pub cachesize_mib: u32,
    /// COMP (shown only).
    pub comp: u8,
    /// DURATION: time that one data file covers, in minutes.
    pub duration_minutes: u64,
    /// KEEP: three tiers in minutes, each at least the one before; rows older than the last are gone.
    pub keep_minutes: [u64; 3],
    /// KEEP_TIME_OFFSET in hours (shown only).
    pub keep_time_offset_hours: u8,
    /// MINROWS (shown only).
    pub minrows: u32,
    /// MAXROWS (shown only).
    pub maxrows: u32,
    /// STT_TRIGGER (shown only).
    pub stt_trigger: u8,
    /// SINGLE_STABLE: at most one super table.
    pub single_stable: bool,
    /// TABLE_PREFIX (shown only).
    pub table_prefix: i16,
    /// TABLE_SUFFIX (shown only).
    pub table_suffix: i16,
    /// WAL_*.
    pub wal: WalOptions,
    /// KEEP of single super tables and tables.
    ///
    /// The postcard form of this type is frozen, so a vnode takes this from its node's metadata.
    #[serde(skip)]
    pub table_keeps: Arc<TableKeeps>,
    /// DEFAULT_POLICY: the name by which InfluxDB clients know the retention policy of the rows without an `_rp` tag.
    /// `None` is [`Self::AUTOGEN`]. Requests that name no policy get it, unless [`Policies::default`] names another.
    #[serde(skip)]
    pub default_policy: Option<String>,
    /// SS_KEEPLOCAL: how long after its end a time bucket stays on the local disk. With `None`, no file moves.
    #[serde(skip)]
    pub ss_keep_local_minutes: Option<u32>,
    /// The retention policies that InfluxQL's statements have stored.
    #[serde(skip)]
    pub policies: Arc<Policies>,
}

/// One option of ALTER DATABASE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is the option of the same name in [`DatabaseOptions`]")]
pub enum DatabaseChange {
    Replica(u8),
    BufferMib(u32),
    Pages(u32),
    CacheModel(CacheModel),
    CachesizeMib(u32),
    KeepMinutes([u64; 3]),
    KeepTimeOffsetHours(u8),
    Minrows(u32),
    SttTrigger(u8),
    WalLevel(u8),
    WalFsyncPeriodMs(u32),
    WalRetentionPeriodS(i64),
    WalRetentionSizeKib(i64),
    WalRollPeriodS(u64),
    WalSegmentSizeKib(u64),
    WalUnreadPeriodS(i64),
    /// Renames the untagged policy, which keeps its rows and its duration.
    DefaultPolicy(String),
    /// 0 turns the option off.
    SsKeepLocalMinutes(u32),
    /// Stores a policy, or replaces the one with its name. The first one also stores the untagged policy.
    ///
    /// If its duration exceeds KEEP, KEEP is raised to it. The stored policies that followed KEEP then get its former value
    /// as their duration. KEEP is never lowered.
    SetPolicy(RetentionPolicy),
    /// Forgets a policy. Its remaining rows follow KEEP. If it was the default one, the untagged policy takes its place.
    DropPolicy(String),
    /// Chooses the policy of the requests that name none. No row changes its policy.
    UsePolicy(String),
}

impl DatabaseChange {
    /// Puts the change into `options`.
    pub fn apply(&self, options: &mut DatabaseOptions) {
        match *self {
            Self::Replica(n) => options.replica = n,
            Self::BufferMib(n) => options.buffer_mib = n,
            Self::Pages(n) => options.pages = n,
            Self::CacheModel(model) => options.cache_model = model,
            Self::CachesizeMib(n) => options.cachesize_mib = n,
            Self::KeepMinutes(keep) => options.keep_minutes = keep,
            Self::KeepTimeOffsetHours(n) => options.keep_time_offset_hours = n,
            Self::Minrows(n) => options.minrows = n,
            Self::SttTrigger(n) => options.stt_trigger = n,
            Self::WalLevel(n) => options.wal.level = n,
            Self::WalFsyncPeriodMs(n) => options.wal.fsync_period_ms = n,
            Self::WalRetentionPeriodS(n) => options.wal.retention_period_s = n,
            Self::WalRetentionSizeKib(n) => options.wal.retention_size_kib = n,
            Self::WalRollPeriodS(n) => options.wal.roll_period_s = n,
            Self::WalSegmentSizeKib(n) => options.wal.segment_size_kib = n,
            Self::WalUnreadPeriodS(n) => options.wal.unread_period_s = n,
            Self::DefaultPolicy(ref name) => {
                let old = options.untagged_policy_name().to_owned();
                Arc::make_mut(&mut options.policies).rename_untagged(&old, name);
                options.default_policy = (name != DatabaseOptions::AUTOGEN).then(|| name.clone());
            }
            Self::SsKeepLocalMinutes(n) => options.ss_keep_local_minutes = (n != 0).then_some(n),
            Self::SetPolicy(ref policy) => options.set_policy(policy),
            Self::DropPolicy(ref name) => Arc::make_mut(&mut options.policies).remove(name),
            Self::UsePolicy(ref name) => {
                let default = (name != options.untagged_policy_name()).then(|| name.clone());
                Arc::make_mut(&mut options.policies).default = default;
            }
        }
    }
}

const MINUTES_PER_DAY: u64 = 24 * 60;
const KEEP_MINUTES_MAX: u64 = 365_000 * MINUTES_PER_DAY;
/// 64 bits of nanoseconds end 106,751 days after 1970; TDengine draws the line a little before.
const KEEP_MINUTES_MAX_NS: u64 = 106_580 * MINUTES_PER_DAY;

/// Minutes as the dialect writes them, in the largest unit that holds them: `10d`, `25h`, `61m`.
#[must_use]
pub fn minutes_text(minutes: u64) -> String {
    match minutes {
        m if m.is_multiple_of(MINUTES_PER_DAY) => format!("{}d", m / MINUTES_PER_DAY),
        m if m.is_multiple_of(60) => format!("{}h", m / 60),
        m => format!("{m}m"),
    }
}

impl DatabaseOptions {
    /// InfluxDB's name for the retention policy of a new database.
    pub const AUTOGEN: &'static str = "autogen";
    /// Longest DEFAULT_POLICY.
    pub const POLICY_BYTES_MAX: usize = 255;

    /// The name of the retention policy of the rows without an `_rp` tag.
    #[must_use]
    pub fn untagged_policy_name(&self) -> &str {
        self.default_policy.as_deref().unwrap_or(Self::AUTOGEN)
    }

    /// The name of the retention policy of the requests that name none.
    #[must_use]
    pub fn default_policy_name(&self) -> &str {
        self.policies.default.as_deref().unwrap_or_else(|| self.untagged_policy_name())
    }

    /// How long a policy keeps its points, in minutes. `policy` is its name, or empty for the untagged one.
    #[must_use]
    pub fn policy_keep_minutes(&self, policy: &str) -> u64 {
        let name = if policy.is_empty() { self.untagged_policy_name() } else { policy };
        self.effective_keep_minutes(self.policies.get(name).and_then(RetentionPolicy::minutes))
    }

    /// The policies that keep their points for less than KEEP, with that time in minutes.
    pub fn shorter_policies(&self) -> impl Iterator<Item = (&str, u64)> {
        let own =
            self.policies.list.iter().filter_map(|policy| Some((policy.name.as_str(), policy.minutes()?)));
        own.filter(|(_, minutes)| *minutes < self.keep_minutes[2])
    }

    /// Whether a table may keep its rows for less than the database's KEEP.
    #[must_use]
    #[inline]
    pub fn has_shorter_keeps(&self) -> bool {
        !self.table_keeps.is_empty() || self.shorter_policies().next().is_some()
    }

    fn set_policy(&mut self, policy: &RetentionPolicy) {
        let untagged = self.untagged_policy_name().to_owned();
        let (keep, needed) =
            (self.keep_minutes[2], policy.minutes().unwrap_or(0).min(self.keep_minutes_max()));
        let policies = Arc::make_mut(&mut self.policies);
        policies.set(policy, &untagged);
        if needed > keep {
            policies.pin(keep);
            self.keep_minutes = self.keep_minutes.map(|tier| if tier == keep { needed } else { tier });
        }
    }

    /// Checks the names and the number of the retention policies.
    ///
    /// # Errors
    /// [`Code::InvalidDatabaseOption`].
    pub fn check_policies(&self) -> Result<()> {
        let (stored, max) = (&self.policies.list, Policies::COUNT_MAX);
        if stored.len() > max {
            let text = format!("a database can have at most {max} retention policies");
            return Err(
                Error::text(Code::InvalidDatabaseOption, text).hint("drop one, or use another database")
            );
        }
        let names = stored.iter().map(|policy| policy.name.as_str());
        names
            .chain([self.untagged_policy_name(), self.default_policy_name()])
            .try_for_each(Self::check_policy_name)
    }

    /// Checks a name for DEFAULT_POLICY.
    ///
    /// # Errors
    /// [`Code::InvalidDatabaseOption`] if it is empty or too long.
    pub fn check_policy_name(name: &str) -> Result<()> {
        let (bytes, max) = (name.len(), Self::POLICY_BYTES_MAX);
        if (1..=max).contains(&bytes) {
            return Ok(());
        }
        let text = format!("Invalid option default_policy: {bytes} bytes, valid range: [1, {max}]");
        Err(Error::text(Code::InvalidDatabaseOption, text)
            .hint("name an InfluxDB retention policy; the default is 'autogen'"))
    }

    /// The options of CREATE DATABASE that are set, and that the postcard form of this type leaves out.
    #[must_use]
    pub fn newer_options(&self) -> Vec<DatabaseChange> {
        let unread_s = self.wal.unread_period_s;
        let options = [
            (unread_s != 0).then_some(DatabaseChange::WalUnreadPeriodS(unread_s)),
            self.default_policy.clone().map(DatabaseChange::DefaultPolicy),
            self.ss_keep_local_minutes.map(DatabaseChange::SsKeepLocalMinutes),
        ];
        let policies = self.policies.list.iter().cloned().map(DatabaseChange::SetPolicy);
        let default = self.policies.default.clone().map(DatabaseChange::UsePolicy);
        options.into_iter().flatten().chain(policies).chain(default).collect()
    }

    /// Takes all that the postcard form of this type leaves out from `known`.
    pub fn copy_newer_from(&mut self, known: &Self) {
        self.wal.unread_period_s = known.wal.unread_period_s;
        self.table_keeps = Arc::clone(&known.table_keeps);
        self.default_policy.clone_from(&known.default_policy);
        self.ss_keep_local_minutes = known.ss_keep_local_minutes;
        self.policies = Arc::clone(&known.policies);
    }

    /// What is wrong with KEEP beside DURATION, in numbers.
    fn keep_hint(&self) -> String {
        let [keep0, keep1, keep2] = self.keep_minutes;
        if keep0 > keep1 || keep1 > keep2 {
            let [keep0, keep1, keep2] = [keep0, keep1, keep2].map(minutes_text);
            return format!(
                "KEEP {keep0},{keep1},{keep2} is not in ascending order: reorder the values, or give only \
                 one"
            );
        }
        let least = self.duration_minutes.saturating_mul(3);
        format!(
            "with DURATION {}, KEEP must be at least {}; with KEEP {}, DURATION (set only by CREATE \
             DATABASE) must be at most {}",
            minutes_text(self.duration_minutes),
            minutes_text(least),
            minutes_text(keep0),
            minutes_text(keep0 / 3),
        )
    }

    /// The longest KEEP that the precision allows.
    #[must_use]
    pub fn keep_minutes_max(&self) -> u64 {
        if self.precision == Precision::Ns { KEEP_MINUTES_MAX_NS } else { KEEP_MINUTES_MAX }
    }

    /// KEEP against its own range, its order and DURATION: a KEEP of nothing would hide every row, and its files go.
    ///
    /// # Errors
    /// [`Code::InvalidDatabaseOption`].
    pub fn check_keep(&self) -> Result<()> {
        let [keep0, keep1, keep2] = self.keep_minutes;
        let max = self.keep_minutes_max();
        if self.keep_minutes.iter().any(|k| !(MINUTES_PER_DAY..=max).contains(k)) {
            let text = format!(
                "Invalid option keep: {keep0}, {keep1}, {keep2} valid range: [{MINUTES_PER_DAY}m, {max}m]"
            );
            let days = max / MINUTES_PER_DAY;
            return Err(Error::text(Code::InvalidDatabaseOption, text)
                .hint(format!("KEEP must be 1d to {days}d; a number without a unit means days")));
        }
        if keep0 > keep1 || keep1 > keep2 || keep0 < self.duration_minutes.saturating_mul(3) {
            let text = "Invalid duration value, should be keep2 >= keep1 >= keep0 >= 3 * duration";
            return Err(Error::text(Code::InvalidDatabaseOption, text).hint(self.keep_hint()));
        }
        Ok(())
    }
}

/// The log's options, see the queue chapter of the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalOptions {
    /// WAL_LEVEL: 1 fsyncs in the background, 2 as WAL_FSYNC_PERIOD says.
    pub level: u8,
    /// WAL_FSYNC_PERIOD in ms, level 2 only; 0 acknowledges after fsync.
    pub fsync_period_ms: u32,
    /// WAL_RETENTION_PERIOD in s; -1 for ever, 0 deletes as soon as flushed.
    pub retention_period_s: i64,
    /// WAL_RETENTION_SIZE in KiB; 0 and -1 are no limit.
    pub retention_size_kib: i64,
    /// WAL_ROLL_PERIOD in s; 0 by size and at flush only.
    pub roll_period_s: u64,
    /// WAL_SEGMENT_SIZE in KiB; 0 is 64 MiB.
    pub segment_size_kib: u64,
    /// WAL_UNREAD_PERIOD in s: how long a segment is kept for a reader that has not read it; -1 for ever, 0 is off.
    ///
    /// The postcard form of this type is frozen, so a message that needs this value carries it separately.
    #[serde(skip)]
    pub unread_period_s: i64,
}

/// Which last values are cached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheModel {
    /// none
    #[default]
    None,
    /// last_row
    LastRow,
    /// last_value
    LastValue,
    /// both
    Both,
}

impl CacheModel {
    /// The word that DDL uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::LastRow => "last_row",
            Self::LastValue => "last_value",
            Self::Both => "both",
        }
    }

    /// Reads that word in any case.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::None, Self::LastRow, Self::LastValue, Self::Both]
            .into_iter()
            .find(|m| m.as_str().eq_ignore_ascii_case(text))
    }
}

impl Default for DatabaseOptions {
    fn default() -> Self {
        Self {
            vgroups: 2,
            precision: Precision::Ms,
            replica: 1,
            buffer_mib: 256,
            pages: 256,
            pagesize_kib: 4,
            tsdb_pagesize_kib: 4,
            cache_model: CacheModel::None,
            cachesize_mib: 1,
            comp: 2,
            duration_minutes: 10 * MINUTES_PER_DAY,
            keep_minutes: [3_650 * MINUTES_PER_DAY; 3],
            keep_time_offset_hours: 0,
            minrows: 100,
            maxrows: 4_096,
            stt_trigger: 2,
            single_stable: false,
            table_prefix: 0,
            table_suffix: 0,
            wal: WalOptions::default(),
            table_keeps: Arc::default(),
            default_policy: None,
            ss_keep_local_minutes: None,
            policies: Arc::default(),
        }
    }
}

impl DatabaseOptions {
    /// Ticks that a row may carry at `now_ns`: as far back as KEEP says, as far ahead as the type goes.
    #[must_use]
    pub fn accepted_ticks(&self, now_ns: i64) -> RangeInclusive<i64> {
        self.accepted_ticks_within(self.keep_minutes[2], now_ns)
    }

    /// Checks a row's time against [`accepted_ticks`](Self::accepted_ticks).
    ///
    /// # Errors
    /// [`Code::TimestampOutOfRange`] with the time, the table and what is accepted.
    pub fn check_tick(&self, accepted: &RangeInclusive<i64>, tick: i64, table: &str) -> Result<()> {
        if accepted.contains(&tick) {
            return Ok(());
        }
        let show = |tick| format_timestamp(tick, self.precision, Zone::UTC);
        let error = Error::with(Code::TimestampOutOfRange, format!("{} table={table}", show(tick)));
        Err(error.hint(format!(
            "accepted now: {} to {} (KEEP)",
            show(*accepted.start()),
            show(*accepted.end())
        )))
    }

    /// The KEEP in minutes that applies where a super table or table has `own`. The database's counts if it is shorter.
    #[must_use]
    pub fn effective_keep_minutes(&self, own: Option<u64>) -> u64 {
        own.unwrap_or(u64::MAX).min(self.keep_minutes[2])
    }

    /// The effective KEEP in minutes of a table without its own: a child of `stable`, or a normal table.
    ///
    /// `policy` is the table's `_rp`, which is empty if it has none. If that is not known, the result is the longest possible.
    #[must_use]
    pub fn inherited_keep_minutes(&self, stable: Option<TableUid>, policy: Option<&str>) -> u64 {
        match (stable.and_then(|stable| self.table_keeps.of_stable(stable)), policy) {
            (None, Some(policy)) => self.policy_keep_minutes(policy),
            (own, _) => self.effective_keep_minutes(own),
        }
    }

    /// As [`inherited_keep_minutes`](Self::inherited_keep_minutes), but the shortest possible if `policy` is not known.
    #[must_use]
    pub fn shortest_inherited_minutes(&self, stable: Option<TableUid>, policy: Option<&str>) -> u64 {
        let longest = self.inherited_keep_minutes(stable, policy);
        if policy.is_some() || stable.is_some_and(|stable| self.table_keeps.of_stable(stable).is_some()) {
            return longest;
        }
        self.shorter_policies().map(|(_, minutes)| minutes).fold(longest, u64::min)
    }

    /// The ticks that the present and future children of a super table accept at `now_ns`. `policy` is as in
    /// [`inherited_keep_minutes`](Self::inherited_keep_minutes).
    #[must_use]
    pub fn children_times(&self, stable: TableUid, policy: Option<&str>, now_ns: i64) -> AcceptedTimes {
        let ticks = |own: Option<u64>| self.accepted_ticks_within(self.effective_keep_minutes(own), now_ns);
        let children = self.table_keeps.stables.get(&stable).into_iter().flat_map(|of| &of.children);
        AcceptedTimes {
            common: ticks(Some(self.inherited_keep_minutes(Some(stable), policy))),
            first_ticks: children
                .map(|(name, keep)| (name.clone(), *ticks(Some(keep.minutes)).start()))
                .collect(),
        }
    }

    /// The effective KEEP in minutes of a child of `stable`, or of a normal table. `policy` is as in
    /// [`inherited_keep_minutes`](Self::inherited_keep_minutes).
    #[must_use]
    pub fn table_keep_minutes(&self, stable: Option<TableUid>, table: &str, policy: Option<&str>) -> u64 {
        self.own_keep_minutes(stable, table).unwrap_or_else(|| self.inherited_keep_minutes(stable, policy))
    }

    /// The same, if the table has its own KEEP.
    #[must_use]
    pub fn own_keep_minutes(&self, stable: Option<TableUid>, table: &str) -> Option<u64> {
        self.table_keeps.named(stable, table).map(|own| self.effective_keep_minutes(Some(own.minutes)))
    }

    /// As [`accepted_ticks`](Self::accepted_ticks), for a table with this effective KEEP.
    #[must_use]
    pub fn accepted_ticks_within(&self, keep_minutes: u64, now_ns: i64) -> RangeInclusive<i64> {
        let now = self.precision.ticks_from_ns(now_ns);
        now.saturating_sub(minutes_to_ticks(keep_minutes, self.precision))..=self.precision.max_ticks()
    }

    /// Differs if the effective KEEP of a super table or of any of its children does. Nodes compare it, and streams store it.
    #[must_use]
    pub fn keep_digest(&self, relation: TableUid) -> u64 {
        let keeps = &self.table_keeps;
        let children = keeps.stables.get(&relation).into_iter().flat_map(|stable| stable.children.values());
        let values =
            children.flat_map(|child| [child.uid.0, self.effective_keep_minutes(Some(child.minutes))]);
        let policies = self.shorter_policies().filter(|_| keeps.of_stable(relation).is_none());
        let policies = policies.flat_map(|(name, minutes)| {
            let is_untagged = name == self.untagged_policy_name();
            name.bytes().map(u64::from).chain([u64::from(is_untagged), minutes])
        });
        values
            .chain(policies)
            .fold(self.effective_keep_minutes(keeps.of_stable(relation)), |digest, value| {
                digest.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31) ^ value
            })
    }

    /// Checks the time of a row that the database accepts against the KEEP of its table: a child of `stable`, or a
    /// normal table. `policy` is as in [`inherited_keep_minutes`](Self::inherited_keep_minutes).
    ///
    /// # Errors
    /// Those of [`check_tick`](Self::check_tick).
    #[inline]
    pub fn check_table_tick(
        &self,
        stable: Option<TableUid>,
        table: &str,
        policy: Option<&str>,
        tick: i64,
        now_ns: i64,
    ) -> Result<()> {
        if !self.may_be_past_table_keep(tick, now_ns) {
            return Ok(());
        }
        let minutes = self.table_keep_minutes(stable, table, policy);
        let accepted = self.accepted_ticks_within(minutes, now_ns);
        self.check_tick(&accepted, tick, table).map_err(|error| match policy {
            Some(policy) if minutes < self.table_keep_minutes(stable, table, None) => {
                let name = if policy.is_empty() { self.untagged_policy_name() } else { policy };
                let first = format_timestamp(*accepted.start(), self.precision, Zone::UTC);
                error
                    .hint(format!("accepted now: from {first} (the duration of the retention policy {name})"))
            }
            _ => error,
        })
    }

    /// Whether a row that the database accepts needs [`check_table_tick`](Self::check_table_tick). Recent rows do not.
    #[must_use]
    #[inline]
    pub fn may_be_past_table_keep(&self, tick: i64, now_ns: i64) -> bool {
        self.has_shorter_keeps()
            && !self.accepted_ticks_within(TableKeeps::MINUTES_MIN, now_ns).contains(&tick)
    }

    /// The first tick that SS_KEEPLOCAL keeps on the local disk at `now_ns`. `None` if the option is off.
    #[must_use]
    pub fn first_local_tick(&self, now_ns: i64) -> Option<i64> {
        let minutes = self.ss_keep_local_minutes?;
        Some(*self.accepted_ticks_within(minutes.into(), now_ns).start())
    }

    /// Ticks that one data file covers.
    #[must_use]
    pub fn duration_ticks(&self) -> i64 {
        minutes_to_ticks(self.duration_minutes, self.precision)
    }
}

fn minutes_to_ticks(minutes: u64, precision: Precision) -> i64 {
    let ticks = i128::from(minutes) * 60 * i128::from(precision.ticks_per_second());
    i64::try_from(ticks).unwrap_or(i64::MAX)
}

impl Default for WalOptions {
    fn default() -> Self {
        Self {
            level: 2,
            fsync_period_ms: 0,
            retention_period_s: 3_600,
            retention_size_kib: 0,
            roll_period_s: 0,
            segment_size_kib: 0,
            unread_period_s: 0,
        }
    }
}

impl WalOptions {
    /// Default size at which a segment is closed.
    pub const SEGMENT_BYTES_DEFAULT: u64 = 64 << 20;

    /// WAL_UNREAD_PERIOD of a new database that sets no WAL retention of its own: seven days.
    pub const UNREAD_PERIOD_S_NEW: i64 = 7 * 86_400;

    /// How long a segment is kept for a reader that has not read it: the longer of the two periods. `None` is for ever.
    #[must_use]
    pub fn unread_retention_s(&self) -> Option<i64> {
        let (all_s, unread_s) = (self.retention_period_s, self.unread_period_s);
        (all_s >= 0 && unread_s >= 0).then(|| all_s.max(unread_s))
    }

    /// Size at which a segment is closed.
    #[must_use]
    pub const fn segment_bytes(&self) -> u64 {
        match self.segment_size_kib {
            0 => Self::SEGMENT_BYTES_DEFAULT,
            kib => kib.saturating_mul(1_024),
        }
    }

    /// Whether an answer waits for fsync.
    #[must_use]
    pub const fn acknowledges_after_sync(&self) -> bool {
        self.level >= 2 && self.fsync_period_ms == 0
    }

    /// Replaces the defaults of TDengine and of releases before 0.6.0, which cannot be told from a choice. If that changes
    /// the durability, returns the option of ALTER DATABASE that changes it back.
    ///
    /// The mnode applies this when it raises the level to 13, so it must never change.
    pub const fn replace_old_defaults(&mut self) -> Option<&'static str> {
        let way_back = match (self.level, self.fsync_period_ms) {
            (1, _) => "WAL_LEVEL 1",
            (_, 3_000) => "WAL_FSYNC_PERIOD 3000",
            _ => return None,
        };
        (self.level, self.fsync_period_ms) = (2, 0);
        Some(way_back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_postcard_leaves_out_is_restored_by_changes_or_by_a_copy() {
        let mut options = DatabaseOptions::default();
        assert!(options.newer_options().is_empty());
        options.wal.unread_period_s = -1;
        options.default_policy = Some("Week".into());
        options.ss_keep_local_minutes = Some(90);
        let sent: DatabaseOptions = postcard::from_bytes(&postcard::to_vec(&options).unwrap()).unwrap();
        assert_eq!(sent, DatabaseOptions::default());
        let (mut changed, mut copied) = (sent.clone(), sent);
        for change in options.newer_options() {
            change.apply(&mut changed);
        }
        copied.copy_newer_from(&options);
        assert_eq!((&changed, &copied), (&options, &options));
    }

    #[test]
    fn ss_keeplocal_0_keeps_every_tick_local() {
        let mut options = DatabaseOptions::default();
        for (minutes, first_ms) in [(2, Some(60_000)), (0, None)] {
            DatabaseChange::SsKeepLocalMinutes(minutes).apply(&mut options);
            assert_eq!(options.first_local_tick(180_000_000_000), first_ms);
        }
    }

    #[test]
    fn the_policy_autogen_is_not_stored() {
        let mut options = DatabaseOptions::default();
        for (name, is_stored) in [("Autogen", true), ("autogen", false)] {
            DatabaseChange::DefaultPolicy(name.into()).apply(&mut options);
            assert_eq!((options.default_policy_name(), options.default_policy.is_some()), (name, is_stored));
        }
    }
}
