//! Database options: spelling, ranges and the messages about them.
//!
//! Messages call an option by the name that clients know from TDengine (`daysPerFile`, `sstTrigger`, `walLevel`).

use std::fmt::Display;

use model::{CacheModel, Code, DatabaseChange, DatabaseOptions, Error, Precision, Result};

use super::Parser;
use super::no_effect::NoEffect;
use crate::lexer::TokenKind;

const MINUTES_PER_DAY: u64 = 24 * 60;

/// Stored options that ALTER takes too, as hints list them.
#[rustfmt::skip]
const ALTERABLE: &[&str] = &[
    "BUFFER", "CACHEMODEL", "CACHESIZE", "DEFAULT_POLICY", "KEEP", "KEEP_TIME_OFFSET", "MINROWS", "PAGES", "REPLICA",
    "SS_KEEPLOCAL", "STT_TRIGGER", "WAL_FSYNC_PERIOD", "WAL_LEVEL", "WAL_RETENTION_PERIOD", "WAL_RETENTION_SIZE",
    "WAL_ROLL_PERIOD", "WAL_SEGMENT_SIZE", "WAL_UNREAD_PERIOD",
];

/// Stored options that only CREATE takes.
#[rustfmt::skip]
const ONLY_AT_CREATION: &[&str] = &[
    "COMP", "DURATION", "MAXROWS", "PAGESIZE", "PRECISION", "SINGLE_STABLE", "TABLE_PREFIX", "TABLE_SUFFIX",
    "TSDB_PAGESIZE", "VGROUPS",
];

/// One option as written.
pub(super) enum DatabaseOption {
    /// One that ALTER takes too.
    Change(DatabaseChange),
    /// VGROUPS
    Vgroups(u32),
    /// PRECISION
    Precision(Precision),
    /// PAGESIZE
    PagesizeKib(u32),
    /// TSDB_PAGESIZE
    TsdbPagesizeKib(u32),
    /// COMP
    Comp(u8),
    /// DURATION
    DurationMinutes(u64),
    /// MAXROWS
    Maxrows(u32),
    /// SINGLE_STABLE
    SingleStable(bool),
    /// TABLE_PREFIX
    TablePrefix(i16),
    /// TABLE_SUFFIX
    TableSuffix(i16),
    /// Checked, and not stored. It has a reason unless its value needs no note.
    Ignored(Option<NoEffect>),
}

impl DatabaseOption {
    /// Why this value has no effect. `None` if it has one, or is the default.
    ///
    /// The match names every option, so that a new one needs a decision here.
    fn no_effect(&self) -> Option<NoEffect> {
        use DatabaseChange as Change;
        let default = DatabaseOptions::default();
        let (is_default, why) = match *self {
            Self::Ignored(why) => return why,
            Self::Change(Change::Pages(n)) => (n == default.pages, NoEffect::Caches),
            Self::PagesizeKib(n) => (n == default.pagesize_kib, NoEffect::Caches),
            Self::TsdbPagesizeKib(n) => (n == default.tsdb_pagesize_kib, NoEffect::FileFormat),
            Self::Comp(n) => (n == default.comp, NoEffect::FileFormat),
            Self::Change(Change::Minrows(n)) => (n == default.minrows, NoEffect::FileFormat),
            Self::Maxrows(n) => (n == default.maxrows, NoEffect::FileFormat),
            Self::Change(Change::SttTrigger(n)) => (n == default.stt_trigger, NoEffect::Compaction),
            Self::Change(Change::KeepTimeOffsetHours(n)) => (n == 0, NoEffect::ExpiryTime),
            Self::Change(Change::KeepMinutes([first, _, last])) => (first == last, NoEffect::KeepTiers),
            Self::TablePrefix(n) | Self::TableSuffix(n) => (n == 0, NoEffect::TablePlacement),
            Self::Vgroups(_)
            | Self::Precision(_)
            | Self::DurationMinutes(_)
            | Self::SingleStable(_)
            | Self::Change(
                Change::Replica(_)
                | Change::BufferMib(_)
                | Change::CacheModel(_)
                | Change::CachesizeMib(_)
                | Change::WalLevel(_)
                | Change::WalFsyncPeriodMs(_)
                | Change::WalRetentionPeriodS(_)
                | Change::WalRetentionSizeKib(_)
                | Change::WalRollPeriodS(_)
                | Change::WalSegmentSizeKib(_)
                | Change::WalUnreadPeriodS(_)
                | Change::DefaultPolicy(_)
                | Change::SsKeepLocalMinutes(_)
                | Change::SetPolicy(_)
                | Change::DropPolicy(_)
                | Change::UsePolicy(_),
            ) => return None,
        };
        (!is_default).then_some(why)
    }
}

/// An option that is not stored. It gets a note if its value `asks` for something that Tidemark does not do.
fn ignored(asks: bool, why: NoEffect) -> DatabaseOption {
    DatabaseOption::Ignored(asks.then_some(why))
}

/// Which options may stand here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OptionPlace {
    Create,
    Alter,
}

fn invalid(name: &str, value: impl Display, valid: impl Display) -> Error {
    Error::text(Code::InvalidDatabaseOption, format!("Invalid option {name}: {value}{valid}"))
}

fn in_range<N: TryFrom<i64>>(name: &str, value: i64, min: i64, max: i64) -> Result<N> {
    let error = || invalid(name, value, format_args!(", valid range: [{min}, {max}]"));
    if !(min..=max).contains(&value) {
        return Err(error());
    }
    N::try_from(value).map_err(|_| error())
}

impl Parser<'_> {
    /// The next option; `None` where no option stands.
    pub(super) fn database_option(&mut self, place: OptionPlace) -> Result<Option<DatabaseOption>> {
        let token = self.peek();
        if token.kind != TokenKind::Word {
            return Ok(None);
        }
        let word = self.text_of(token).to_ascii_uppercase();
        let option = match self.alterable(&word, place)? {
            None if place == OptionPlace::Create => self.only_at_creation(&word)?,
            option => option,
        };
        if let Some(why) = option.as_ref().and_then(DatabaseOption::no_effect) {
            self.ignore(if why == NoEffect::KeepTiers { "a KEEP value before the last" } else { &word }, why);
        }
        Ok(option)
    }

    fn alterable(&mut self, word: &str, place: OptionPlace) -> Result<Option<DatabaseOption>> {
        use DatabaseChange as Change;
        let change = match word {
            "REPLICA" | "REPLICAS" => {
                Change::Replica(self.one_of("replications", &[1, 2, 3], "only 1, 2, 3 allowed")?)
            }
            "BUFFER" => Change::BufferMib(self.ranged("buffer", 3, 16_384)?),
            "PAGES" => Change::Pages(self.ranged("pages", 64, 2_147_483_646)?),
            "CACHEMODEL" => {
                let text = self.option_text()?;
                let bad = || {
                    let hint = "write 'none', 'last_row', 'last_value' or 'both', with the quotes";
                    invalid("cacheModel", &text, "").hint(hint)
                };
                Change::CacheModel(CacheModel::parse(&text).ok_or_else(bad)?)
            }
            "CACHESIZE" => Change::CachesizeMib(self.ranged("cacheSize", 1, 65_536)?),
            "DEFAULT_POLICY" => {
                let name = self.option_text()?;
                DatabaseOptions::check_policy_name(&name)?;
                Change::DefaultPolicy(name)
            }
            "KEEP" => Change::KeepMinutes(self.keep()?),
            "KEEP_TIME_OFFSET" => {
                Change::KeepTimeOffsetHours(self.plain_ranged("keep_time_offset", 0, 23)?)
            }
            "MINROWS" => Change::Minrows(self.ranged("minRowsPerBlock", 10, 1_000_000)?),
            "SS_KEEPLOCAL" | "S3_KEEPLOCAL" => Change::SsKeepLocalMinutes(self.keep_local(place)?),
            "STT_TRIGGER" => Change::SttTrigger(self.ranged("sstTrigger", 1, 16)?),
            "WAL_LEVEL" => Change::WalLevel(self.wal_level()?),
            "WAL_FSYNC_PERIOD" => Change::WalFsyncPeriodMs(self.ranged("walFsyncPeriod", 0, 180_000)?),
            "WAL_RETENTION_PERIOD" => Change::WalRetentionPeriodS(self.retention(
                place,
                "walRetentionPeriod",
                i64::from(i32::MAX),
            )?),
            "WAL_RETENTION_SIZE" => {
                Change::WalRetentionSizeKib(self.retention(place, "walRetentionSize", i64::MAX)?)
            }
            "WAL_UNREAD_PERIOD" => Change::WalUnreadPeriodS(self.unread_period(place)?),
            "WAL_ROLL_PERIOD" => {
                Change::WalRollPeriodS(self.ranged("walRollPeriod", 0, i64::from(i32::MAX))?)
            }
            "WAL_SEGMENT_SIZE" => {
                Change::WalSegmentSizeKib(self.ranged("walSegmentSize", 0, i64::from(i32::MAX))?)
            }
            "ENCRYPT_ALGORITHM" => {
                let token = self.peek();
                let text = self.option_text()?;
                if text.is_empty() || text.eq_ignore_ascii_case("none") {
                    return Ok(Some(DatabaseOption::Ignored(None)));
                }
                return Err(self
                    .unsupported_at("ENCRYPT_ALGORITHM", token)
                    .hint("encrypt the file system of the data directory"));
            }
            _ => return self.storage_schedule(word),
        };
        Ok(Some(DatabaseOption::Change(change)))
    }

    /// The options of shared storage and scheduled compaction. The values without a note are TDengine's defaults.
    fn storage_schedule(&mut self, word: &str) -> Result<Option<DatabaseOption>> {
        Ok(Some(match word {
            "SS_CHUNKPAGES" | "S3_CHUNKPAGES" | "S3_CHUNKSIZE" => {
                let pages: u32 = self.ranged("ssChunkSize", 131_072, 1_048_576)?;
                ignored(!matches!(pages, 131_072 | 262_144), NoEffect::SharedStorage)
            }
            "SS_COMPACT" | "S3_COMPACT" => {
                // 1 is the default, and 0 asks for nothing.
                self.one_of("ssCompact", &[0, 1], "only 1, 0 allowed")?;
                DatabaseOption::Ignored(None)
            }
            "COMPACT_INTERVAL" => ignored(self.option_minutes()? > 0, NoEffect::Compaction),
            "COMPACT_TIME_RANGE" => {
                ignored(self.compact_time_range()?.iter().any(|&minutes| minutes > 0), NoEffect::Compaction)
            }
            "COMPACT_TIME_OFFSET" => {
                self.bump();
                let token =
                    if self.at(TokenKind::Duration) { self.bump() } else { self.expect(TokenKind::Integer)? };
                ignored(
                    self.text_of(token).bytes().any(|byte| matches!(byte, b'1'..=b'9')),
                    NoEffect::Compaction,
                )
            }
            _ => return Ok(None),
        }))
    }

    /// The word that stands here is no option that may stand here.
    pub(super) fn no_option(&self, place: OptionPlace) -> Error {
        let (error, token) = (self.unexpected(), self.peek());
        if token.kind != TokenKind::Word {
            return error;
        }
        let word = self.text_of(token).to_ascii_uppercase();
        match place {
            OptionPlace::Create => error.hint(format!(
                "valid database options: {}, {}",
                ONLY_AT_CREATION.join(", "),
                ALTERABLE.join(", ")
            )),
            OptionPlace::Alter if ONLY_AT_CREATION.contains(&word.as_str()) => error.hint(format!(
                "{word} is fixed when the database is created; ALTER DATABASE can change {}",
                ALTERABLE.join(", ")
            )),
            OptionPlace::Alter => error.hint(format!("ALTER DATABASE can change {}", ALTERABLE.join(", "))),
        }
    }

    fn only_at_creation(&mut self, word: &str) -> Result<Option<DatabaseOption>> {
        use DatabaseOption as Option_;
        Ok(Some(match word {
            "VGROUPS" => Option_::Vgroups(self.ranged("vgroups", 1, 1_024)?),
            "PRECISION" => {
                let text = self.option_text()?;
                let bad = || invalid("precision", &text, "");
                Option_::Precision(Precision::parse(&text).ok_or_else(bad)?)
            }
            "PAGESIZE" => Option_::PagesizeKib(self.ranged("pagesize", 1, 16_384)?),
            "TSDB_PAGESIZE" => Option_::TsdbPagesizeKib(self.ranged("tsdbPageSize", 1, 16_384)?),
            "COMP" => Option_::Comp(self.ranged("compression", 0, 2)?),
            "DURATION" => {
                let minutes = i64::try_from(self.option_minutes()?).unwrap_or(i64::MAX);
                Option_::DurationMinutes(in_range("daysPerFile", minutes, 60, 5_256_000).map_err(
                    |error| error.hint("DURATION must be 1h to 3650d; a number without a unit means days"),
                )?)
            }
            "MAXROWS" => Option_::Maxrows(self.ranged("maxRowsPerBlock", 200, 10_000_000)?),
            "SINGLE_STABLE" => {
                Option_::SingleStable(self.one_of("singleStable", &[0, 1], "only 1, 0 allowed")? == 1)
            }
            "TABLE_PREFIX" => Option_::TablePrefix(self.plain_ranged("table_prefix", -191, 191)?),
            "TABLE_SUFFIX" => Option_::TableSuffix(self.plain_ranged("table_suffix", -191, 191)?),
            "DNODES" => ignored(!self.option_text()?.is_empty(), NoEffect::VgroupPlacement),
            "RETENTIONS" => {
                return Err(self.unsupported("RETENTIONS").hint("use KEEP, and CREATE STREAM for rollups"));
            }
            "SECURITY_LEVEL" => {
                return Err(self.unsupported("SECURITY_LEVEL").hint("control access with GRANT"));
            }
            "SCHEMALESS" => ignored(!self.option_switch()?, NoEffect::Schemaless),
            "STRICT" => ignored(!self.option_switch()?, NoEffect::Consistency),
            "IS_AUDIT" => ignored(self.option_switch()?, NoEffect::Audit),
            "ALLOW_DROP" => ignored(!self.option_switch()?, NoEffect::DropProtection),
            "SECURE_DELETE" => ignored(self.option_switch()?, NoEffect::SecureDelete),
            "CACHESHARDBITS" => {
                self.option_switch()?;
                ignored(true, NoEffect::Caches)
            }
            _ => return Ok(None),
        }))
    }

    // Values, each behind the option's name.

    fn option_text(&mut self) -> Result<String> {
        self.bump();
        self.string()
    }

    /// Any integer or string. Only 0, `'0'` and `'off'` are false.
    fn option_switch(&mut self) -> Result<bool> {
        self.bump();
        if self.at(TokenKind::Text) {
            return self.string().map(|text| text != "0" && !text.eq_ignore_ascii_case("off"));
        }
        self.integer().map(|value| value != 0)
    }

    fn option_integer(&mut self) -> Result<i64> {
        self.bump();
        Ok(i64::try_from(self.integer()?).unwrap_or(i64::MAX))
    }

    fn option_signed(&mut self) -> Result<i64> {
        self.bump();
        let negative = self.take(TokenKind::Minus);
        let value = i64::try_from(self.integer()?).unwrap_or(i64::MAX);
        Ok(if negative { -value } else { value })
    }

    fn ranged<N: TryFrom<i64>>(&mut self, name: &str, min: i64, max: i64) -> Result<N> {
        let value = self.option_integer()?;
        in_range(name, value, min, max)
    }

    pub(super) fn unread_period(&mut self, place: OptionPlace) -> Result<i64> {
        self.retention(place, "walUnreadPeriod", i64::from(i32::MAX))
    }

    /// How long or how much to keep of the log: -1 is without limit. ALTER takes any number below 0 for that, CREATE does
    /// not.
    fn retention(&mut self, place: OptionPlace, name: &str, max: i64) -> Result<i64> {
        let value = self.option_signed()?;
        match place {
            OptionPlace::Create => in_range(name, value, -1, max),
            OptionPlace::Alter => in_range(name, value.max(-1), -1, max),
        }
    }

    /// As [`Self::ranged`] with a sign, for the options whose message has no comma.
    fn plain_ranged<N: TryFrom<i64>>(&mut self, name: &str, min: i64, max: i64) -> Result<N> {
        let value = self.option_signed()?;
        let error = || invalid(name, value, format_args!(" valid range: [{min}, {max}]"));
        if (min..=max).contains(&value) { N::try_from(value).map_err(|_| error()) } else { Err(error()) }
    }

    fn one_of(&mut self, name: &str, allowed: &[u8], text: &str) -> Result<u8> {
        let value = self.option_integer()?;
        let found = allowed.iter().copied().find(|&a| i64::from(a) == value);
        found.ok_or_else(|| invalid(name, value, format_args!(", {text}")))
    }

    /// TDengine prints its default, `525600m`, for every database. In CREATE that spelling therefore turns nothing on.
    fn keep_local(&mut self, place: OptionPlace) -> Result<u32> {
        self.bump();
        let is_default = place == OptionPlace::Create && self.text_of(self.peek()) == "525600m";
        let minutes = self.minutes()?;
        // Release 0.3.0 accepted any number. The largest value is 8,000 years.
        Ok(if is_default { 0 } else { u32::try_from(minutes).unwrap_or(u32::MAX) })
    }

    fn wal_level(&mut self) -> Result<u8> {
        let token = self.peek();
        match self.one_of("walLevel", &[0, 1, 2], "only 0, 1, 2 allowed")? {
            // The log is the queue and the redo log: there is no running without it.
            0 => Err(self.unsupported_at("WAL_LEVEL 0", token)),
            level => Ok(level),
        }
    }

    /// `90`, `90d`, `36h`, `600m` as minutes; bare numbers are days.
    fn option_minutes(&mut self) -> Result<u64> {
        self.bump();
        self.minutes()
    }

    pub(super) fn minutes(&mut self) -> Result<u64> {
        let token = self.peek();
        if token.kind == TokenKind::Integer {
            return Ok(self.integer()?.saturating_mul(MINUTES_PER_DAY));
        }
        if token.kind != TokenKind::Duration {
            return Err(self.unexpected());
        }
        let text = self.text_of(token);
        let (digits, unit) = text.split_at(text.len() - 1);
        let count: u64 = digits.parse().unwrap_or(u64::MAX);
        let factor = match unit {
            "m" | "M" => 1,
            "h" | "H" => 60,
            "d" | "D" => MINUTES_PER_DAY,
            _ => {
                return Err(invalid("unit", unit, ", only m, h, d allowed")
                    .at(model::Place::of(self.sql, token.start)));
            }
        };
        self.bump();
        Ok(count.saturating_mul(factor))
    }

    fn keep(&mut self) -> Result<[u64; 3]> {
        self.bump();
        let tiers = self.comma_separated(Self::minutes)?;
        match *tiers.as_slice() {
            [keep] => Ok([keep; 3]),
            [keep0, keep1] => Ok([keep0, keep1, keep1]),
            [keep0, keep1, keep2] => Ok([keep0, keep1, keep2]),
            _ => Err(invalid("keep", format_args!("{} values", tiers.len()), ", one to three are allowed")),
        }
    }

    fn compact_time_range(&mut self) -> Result<Vec<u64>> {
        self.bump();
        self.comma_separated(|p| {
            p.take(TokenKind::Minus);
            p.minutes()
        })
    }
}
