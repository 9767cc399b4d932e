//! The settings of a connection: their values at login, for the session, and for the current transaction.

mod definitions;
mod spelling;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{SqlDialect, Zone};

use self::definitions::{DEFINITIONS, Definition, Kind, REPORTED, find};
pub(super) use self::spelling::zone_name;
use crate::catalog::quote_ident;
use crate::errors::{PgError, PgResult};
use crate::values::Style;

/// Names and values of all settings that were changed.
const BYTES_MAX: usize = 16 << 10;
/// These last for one transaction, and otherwise follow the setting that has `default_` before their name.
const TRANSACTION_MODES: [&str; 3] =
    ["transaction_deferrable", "transaction_isolation", "transaction_read_only"];

/// What the settings start from.
pub(super) struct Login {
    pub user: String,
    pub is_superuser: bool,
    /// The startup database, which `public` stands for.
    pub database: Option<String>,
    pub zone: Zone,
    /// Whether a database exists and the user may see it.
    pub can_use: Box<dyn Fn(&str) -> bool + Send + Sync>,
}

pub(super) struct Settings {
    login: Login,
    /// What RESET returns to.
    initial: Arc<Values>,
    /// What remains after the transaction.
    session: Arc<Values>,
    current: Arc<Values>,
    /// What the client was last told.
    reported: Option<Arc<Values>>,
}

/// The settings as a rollback restores them.
#[derive(Clone)]
pub(super) struct Snapshot {
    session: Arc<Values>,
    current: Arc<Values>,
}

#[derive(Clone)]
struct Values {
    /// Those that were assigned, by the name in their definition, or else in lower case.
    texts: BTreeMap<String, String>,
    style: Style,
    dialect: SqlDialect,
    database: Option<String>,
    statement_timeout_ms: u32,
}

/// What an assignment changes besides the text.
#[derive(Clone)]
enum Effect {
    None,
    Zone(Zone),
    FloatDigits(i8),
    Dialect(SqlDialect),
    Database(Option<String>),
    StatementTimeoutMs(u32),
}

pub(super) fn is_defined(name: &str) -> bool {
    find(name).is_some()
}

/// The name of the column of SHOW.
pub(super) fn spelled(name: &str) -> &str {
    find(name).map_or(name, |definition| definition.name)
}

impl Settings {
    pub fn new(login: Login) -> Self {
        let texts = [
            ("is_superuser", login.is_superuser.then(|| "on".to_owned())),
            ("session_authorization", Some(login.user.clone())),
            ("search_path", login.database.as_deref().map(quote_ident)),
            ("TimeZone", Some(zone_name(login.zone))),
        ];
        let initial = Arc::new(Values {
            texts: texts.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).cold_collect(),
            style: Style { zone: login.zone, extra_float_digits: 1 },
            dialect: SqlDialect::Standard,
            database: login.database.clone(),
            statement_timeout_ms: 0,
        });
        Self { login, session: Arc::clone(&initial), current: Arc::clone(&initial), initial, reported: None }
    }

    pub fn style(&self) -> &Style {
        &self.current.style
    }

    pub fn dialect(&self) -> SqlDialect {
        self.current.dialect
    }

    pub fn database(&self) -> Option<&str> {
        self.current.database.as_deref()
    }

    pub fn login_database(&self) -> Option<&str> {
        self.login.database.as_deref()
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        let ms = self.current.statement_timeout_ms;
        (ms > 0).then(|| Duration::from_millis(ms.into()))
    }

    /// `name` is [`spelled`].
    pub fn get(&self, name: &str) -> PgResult<&str> {
        self.current.text(name).ok_or_else(|| unrecognized(name))
    }

    /// Each name with its value, in alphabetical order.
    pub fn all(&self) -> Vec<(String, String)> {
        let custom = self.current.texts.keys().map(String::as_str).filter(|name| name.contains('.'));
        let names = DEFINITIONS.iter().map(|definition| definition.name).chain(custom);
        let mut all = Vec::from_iter(
            names.filter_map(|name| Some((name.to_owned(), self.current.text(name)?.to_owned()))),
        );
        all.cold_sort_by_key(|(name, _)| name.to_ascii_lowercase());
        all
    }

    /// Assigns `value`, or else the value at login. A local one lasts until the transaction ends.
    pub fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> PgResult<()> {
        let definition = find(name);
        let name = match definition {
            Some(definition) => definition.name.to_owned(),
            // An application's own variable, as in `app.tenant`.
            None if name.contains('.') => name.to_ascii_lowercase(),
            None => return Err(unrecognized(name)),
        };
        let value = value.or_else(|| self.initial.text(&name)).unwrap_or_default();
        let others = self.current.texts.iter().filter(|(other, _)| **other != name);
        let bytes: usize = others.map(|(name, text)| name.len() + text.len()).sum();
        if bytes + name.len() + value.len() > BYTES_MAX {
            return Err(PgError::new("54000", format!("the settings would exceed {BYTES_MAX} bytes"))
                .hint("use a shorter value, or RESET ALL"));
        }
        // It could not be sent in a ParameterStatus.
        if value.contains('\0') {
            return Err(invalid(&name, value, "text without NUL"));
        }
        let (text, effect) = match definition {
            Some(definition) => self.read(definition, value)?,
            None => (value.to_owned(), Effect::None),
        };
        if !is_local && !TRANSACTION_MODES.contains(&name.as_str()) {
            Arc::make_mut(&mut self.session).assign(name.clone(), text.clone(), effect.clone());
        }
        Arc::make_mut(&mut self.current).assign(name, text, effect);
        Ok(())
    }

    /// Makes `database` the current one and the whole of `search_path`.
    pub fn use_database(&mut self, database: &str) {
        for values in [&mut self.session, &mut self.current] {
            let effect = Effect::Database(Some(database.to_owned()));
            Arc::make_mut(values).assign("search_path".to_owned(), quote_ident(database), effect);
        }
    }

    /// Makes the session's values those that RESET returns to.
    pub fn keep_as_initial(&mut self) {
        self.end_transaction();
        self.initial = Arc::clone(&self.session);
    }

    /// Returns to the values at login. The transaction keeps its modes.
    pub fn reset_all(&mut self) {
        let modes = self.transaction_modes();
        self.session = Arc::clone(&self.initial);
        self.end_transaction();
        self.restore_modes(modes);
    }

    /// The modes that were set for this transaction.
    pub fn transaction_modes(&self) -> Vec<(String, String)> {
        let modes = TRANSACTION_MODES.iter().filter_map(|name| self.current.texts.get_key_value(*name));
        modes.map(|(name, text)| (name.clone(), text.clone())).collect()
    }

    pub fn restore_modes(&mut self, modes: Vec<(String, String)>) {
        for (name, text) in modes {
            Arc::make_mut(&mut self.current).assign(name, text, Effect::None);
        }
    }

    /// Drops the local values.
    pub fn end_transaction(&mut self) {
        self.current = Arc::clone(&self.session);
    }

    pub fn snapshot(&self) -> Snapshot {
        Snapshot { session: Arc::clone(&self.session), current: Arc::clone(&self.current) }
    }

    pub fn restore(&mut self, snapshot: Snapshot) {
        (self.session, self.current) = (snapshot.session, snapshot.current);
    }

    /// The values that the client has to be told. The first call returns all of them.
    pub fn take_changed(&mut self) -> Vec<(&'static str, String)> {
        let before = self.reported.replace(Arc::clone(&self.current));
        if before.as_ref().is_some_and(|before| Arc::ptr_eq(before, &self.current)) {
            return Vec::new();
        }
        let texts = REPORTED.into_iter().filter_map(|name| Some((name, self.current.text(name)?)));
        let changed =
            texts.filter(|(name, text)| before.as_ref().and_then(|old| old.text(name)) != Some(*text));
        changed.map(|(name, text)| (name, text.to_owned())).collect()
    }

    /// Checks a value, and returns it as SHOW spells it.
    fn read(&self, definition: &Definition, value: &str) -> PgResult<(String, Effect)> {
        let Definition { name, default, kind } = *definition;
        let invalid = |expected: &str| invalid(name, value, expected);
        let unsupported = || {
            PgError::new("0A000", format!("parameter \"{name}\" cannot be \"{value}\""))
                .hint(format!("Tidemark supports only \"{default}\""))
        };
        let text = match kind {
            Kind::ReadOnly => {
                return Err(PgError::new("55P02", format!("parameter \"{name}\" cannot be changed")));
            }
            Kind::OnlyDefault => {
                let is_default = spelling::boolean(value).unwrap_or(value).eq_ignore_ascii_case(default);
                is_default.then_some(default).ok_or_else(unsupported)?.to_owned()
            }
            Kind::Text => value.to_owned(),
            Kind::Bool => spelling::boolean(value).ok_or_else(|| invalid("on or off"))?.to_owned(),
            Kind::Choice(choices) => {
                let choice = choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value));
                choice.ok_or_else(|| invalid(&format!("one of: {}", choices.join(", "))))?.to_owned()
            }
            Kind::Encoding => spelling::encoding(value).ok_or_else(unsupported)?.to_owned(),
            Kind::DateStyle => spelling::date_style(value, self.get(name)?).ok_or_else(unsupported)?,
            Kind::User if value == self.login.user || (name == "role" && value == default) => {
                value.to_owned()
            }
            Kind::User => {
                return Err(PgError::new("42501", format!("permission denied to set {name} \"{value}\""))
                    .hint("a connection cannot change its user: connect as that user"));
            }
            Kind::Duration | Kind::StatementTimeout => {
                let ms = spelling::milliseconds(value)
                    .ok_or_else(|| invalid("milliseconds, or '30s' or '5min'"))?;
                let effect =
                    if kind == Kind::Duration { Effect::None } else { Effect::StatementTimeoutMs(ms) };
                return Ok((spelling::duration_text(ms), effect));
            }
            Kind::Zone => {
                let (zone, text) =
                    spelling::zone(value).ok_or_else(|| invalid("a name such as 'Europe/Berlin'"))?;
                return Ok((text, Effect::Zone(zone)));
            }
            Kind::SearchPath => {
                let schemas =
                    spelling::schemas(value).ok_or_else(|| invalid("names with commas between them"))?;
                return Ok((value.to_owned(), Effect::Database(self.first_database(&schemas))));
            }
            Kind::Dialect => {
                let dialect = SqlDialect::parse(value).map_err(|_| invalid("'standard' or 'tdengine'"))?;
                return Ok((dialect.as_str().to_owned(), Effect::Dialect(dialect)));
            }
            Kind::FloatDigits => {
                let digits = value.trim().parse::<i8>().ok().filter(|digits| (-15..=3).contains(digits));
                let digits = digits.ok_or_else(|| invalid("a number from -15 to 3"))?;
                return Ok((digits.to_string(), Effect::FloatDigits(digits)));
            }
        };
        Ok((text, Effect::None))
    }

    /// The first entry that is a database. Failing that, the first that may still be created.
    fn first_database(&self, schemas: &[String]) -> Option<String> {
        let Login { user, database, can_use, .. } = &self.login;
        let existing = schemas.iter().find_map(|schema| match schema.as_str() {
            "$user" => can_use(user).then_some(user),
            name if can_use(name) => Some(schema),
            "public" => database.as_ref(),
            _ => None,
        });
        let is_ordinary =
            |name: &&String| !matches!(name.as_str(), "" | "$user" | "public" | "pg_catalog" | "pg_temp");
        existing.or_else(|| schemas.iter().find(is_ordinary)).cloned()
    }
}

impl Values {
    fn text(&self, name: &str) -> Option<&str> {
        let inherited = || match name {
            "transaction_deferrable" => self.texts.get("default_transaction_deferrable"),
            "transaction_isolation" => self.texts.get("default_transaction_isolation"),
            "transaction_read_only" => self.texts.get("default_transaction_read_only"),
            _ => None,
        };
        let assigned = self.texts.get(name).or_else(inherited);
        assigned.map(String::as_str).or_else(|| Some(find(name)?.default))
    }

    fn assign(&mut self, name: String, text: String, effect: Effect) {
        self.texts.insert(name, text);
        match effect {
            Effect::None => {}
            Effect::Zone(zone) => self.style.zone = zone,
            Effect::FloatDigits(digits) => self.style.extra_float_digits = digits,
            Effect::Dialect(dialect) => self.dialect = dialect,
            Effect::Database(database) => self.database = database,
            Effect::StatementTimeoutMs(ms) => self.statement_timeout_ms = ms,
        }
    }
}

fn unrecognized(name: &str) -> PgError {
    PgError::new("42704", format!("unrecognized configuration parameter \"{name}\""))
        .hint("SHOW ALL lists the settings; Tidemark also has SHOW DATABASES, STABLES, TABLES and more")
}

fn invalid(name: &str, value: &str, expected: &str) -> PgError {
    PgError::new("22023", format!("invalid value for parameter \"{name}\": \"{value}\""))
        .hint(format!("write {expected}"))
}
