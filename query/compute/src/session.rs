//! The session state that a plan can depend on.

use model::{Precision, Zone};

/// A snapshot of the session, taken when a statement starts.
#[derive(Clone, Debug, PartialEq)]
pub struct Session {
    /// Zone of times without an offset, of days and of months.
    pub zone: Zone,
    /// The statement's start, in nanoseconds since the epoch. A plan that contains it is not cached.
    pub now_ns: i64,
    /// The database in use.
    pub database: Option<String>,
    /// Its precision, for `NOW()` without FROM.
    pub precision: Precision,
    /// `name@host`, as `CURRENT_USER()` shows it. A plan that contains it is cached only for this user.
    pub user: String,
}

impl Default for Session {
    fn default() -> Self {
        Self {
            zone: Zone::UTC,
            now_ns: 0,
            database: None,
            precision: Precision::Ms,
            user: "root@localhost".to_owned(),
        }
    }
}

impl Session {
    /// Whether the sessions are equal apart from the statement time and the user, which few plans hold.
    pub fn is_plan_compatible(&self, other: &Self) -> bool {
        let Self { zone, now_ns: _, database, precision, user: _ } = self;
        (zone, database, precision) == (&other.zone, &other.database, &other.precision)
    }
}
