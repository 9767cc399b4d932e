//! What the statements of one request share: the session, the defaults and the budgets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use engine::{Engine, Outcome, RequestMemory, ResultSender, ResultStream, Session};
use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result, Zone};
use parking_lot::Mutex;
use query::ast::Statement;
use query::memory::Reservation;
use query::source::{ScanBounds, TimeRange};

use crate::scalar::{MatchTime, Regex, Regexes};
use crate::syntax::ast;

/// The memory of all regular expressions of a request.
const PATTERN_BYTES_MAX: usize = 128 << 20;
const WARNINGS_MAX: usize = 16;
/// The part of a [`Memory`] that does not depend on writes. It holds the parts of a response, or about 6,000 series.
/// With more, slow clients could fill the budget before their results are evicted.
const FIRST_BYTES: usize = 2 << 20;
/// Reservations are rounded down to this.
const UNIT_BYTES: usize = 4 << 10;

/// One request.
pub(crate) struct Context {
    pub engine: Arc<Engine>,
    pub session: Session,
    /// The parameter `db`.
    pub database: Option<String>,
    /// The parameter `rp`.
    pub policy: Option<String>,
    /// The value of `now()` in all statements.
    pub now_ns: i64,
    /// Whether queries also read the rows that KEEP hides until they are deleted. Grants on tables do not suffice for that.
    pub reads_expired: bool,
    pub match_time: Arc<MatchTime>,
    /// By their text, because a condition is resolved again for each measurement.
    regexes: Mutex<BTreeMap<String, Regex>>,
    regex_memory: Mutex<Memory>,
    /// The queue of the response.
    pub queue: Arc<ResultSender<Bytes>>,
    /// What SHOW QUERIES lists for the current statement.
    description: String,
    /// Whether it lists the statement as a whole, instead of each of its queries.
    is_listed: AtomicBool,
    warnings: Mutex<Vec<String>>,
}

impl Context {
    /// A context without a default database or policy.
    pub async fn new(engine: Arc<Engine>, session: Session, queue: ResultSender<Bytes>) -> Result<Self> {
        let regex_memory = Mutex::new(Memory::new(&engine).await?);
        Ok(Self {
            now_ns: engine.context(None, Zone::UTC).now_ns,
            engine,
            session,
            database: None,
            policy: None,
            reads_expired: false,
            match_time: Arc::default(),
            regexes: Mutex::default(),
            regex_memory,
            queue: Arc::new(queue),
            description: String::new(),
            is_listed: AtomicBool::new(false),
            warnings: Mutex::default(),
        })
    }

    /// The database that a statement names, or else that of the request.
    pub fn database_or<'a>(&'a self, named: Option<&'a str>) -> Result<&'a str> {
        named.or(self.database.as_deref()).ok_or_else(|| {
            Error::text(Code::DatabaseNotSpecified, "database name required")
                .hint("add the parameter db, or name the database in the statement")
        })
    }

    /// A database that the user sees.
    pub fn database_info(&self, name: &str) -> Result<Arc<DatabaseInfo>> {
        Ok(Arc::clone(&self.engine.metadata().privileges(&self.session.user).database(name)?.info))
    }

    /// Sets the text that SHOW QUERIES lists from now on.
    pub fn describe(&mut self, description: String) {
        self.description = description;
        *self.is_listed.get_mut() = false;
    }

    /// Lists the current statement as one query, for as long as the result lives. That completes upon KILL QUERY.
    pub fn list_statement(&self) -> BoxFuture<'static, Error> {
        self.is_listed.store(true, Ordering::Relaxed);
        self.engine.list_query(&self.session, &self.engine.context(None, Zone::UTC), &self.description)
    }

    /// Runs a statement of the dialect in the user's session. `zone` is that of its windows.
    pub fn execute(&self, statement: Statement, zone: Zone) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            let cx = self.engine.context(None, zone).with_all_policies();
            match statement {
                Statement::Query(query) if self.reads_expired => {
                    let bounds = Some(Arc::new(ScanBounds::within(TimeRange::ALL)));
                    self.engine.select_within(&self.session, &cx, *query, bounds).await.map(Outcome::Rows)
                }
                _ if self.is_listed.load(Ordering::Relaxed) => {
                    self.engine.execute_parsed(&self.session, &cx, statement).await
                }
                _ => self.engine.execute_listed(&self.session, &cx, &self.description, statement).await,
            }
        })
    }

    /// Like [`Self::execute`], for a statement that returns rows. While the response waits for its client, KILL QUERY or a
    /// shortage of memory can end the latest such query, and the request with it.
    pub async fn query(&self, statement: Statement, zone: Zone) -> Result<ResultStream> {
        let Outcome::Rows(rows) = self.execute(statement, zone).await? else {
            return Err(Error::internal("a query returned no result set"));
        };
        self.queue.hold(&rows.memory);
        Ok(rows)
    }

    /// An empty reservation, for anything that grows with the data.
    pub async fn memory(&self) -> Result<Memory> {
        Memory::new(&self.engine).await
    }

    /// Adds a warning to the `messages` of the current statement's result.
    pub fn warn(&self, text: String) {
        let mut warnings = self.warnings.lock();
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut *self.warnings.lock())
    }
}

impl Regexes for Context {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex> {
        let (mut known, mut memory) = (self.regexes.lock(), self.regex_memory.lock());
        if let Some(compiled) = known.get(&regex.text) {
            return Ok(compiled.clone());
        }
        let mut charge = |bytes: usize| {
            if memory.bytes.saturating_add(bytes) > PATTERN_BYTES_MAX {
                let detail = format!("the regular expressions need more than {PATTERN_BYTES_MAX} bytes");
                return Err(Error::with(Code::RequestTooLarge, detail).hint("simplify them"));
            }
            memory.grow(bytes)
        };
        let compiled = Regex::new(&regex.text, &mut charge, Arc::clone(&self.match_time))
            .map_err(|error| error.located(regex.place.to_string()))?;
        known.insert(regex.text.clone(), compiled.clone());
        Ok(compiled)
    }
}

/// A share of the query memory, released on drop.
///
/// Its first bytes are reserved like those of any query, so that writes cannot make a small statement fail. The rest takes
/// only what requests can spare, so that large statements with slow clients block neither writes nor other queries.
pub(crate) struct Memory {
    first: Reservation,
    rest: RequestMemory,
    bytes: usize,
}

impl Memory {
    async fn new(engine: &Engine) -> Result<Self> {
        Ok(Self { first: engine.catalog_memory(), rest: engine.reserve_request(0).await?, bytes: 0 })
    }

    pub fn grow(&mut self, bytes: usize) -> Result<()> {
        self.resize(self.bytes.saturating_add(bytes))
    }

    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        let rest = bytes.saturating_sub(FIRST_BYTES);
        if bytes <= self.bytes {
            self.rest.shrink_to(rest);
        } else if rest > 0 && !self.rest.grow_if_spare(rest) {
            let reason = "large statements share a quarter of query_memory_bytes with running writes";
            return Err(out_of_memory(bytes, reason));
        }
        // The budget has a lock, and most calls add only a few bytes.
        let first = |bytes: usize| bytes.min(FIRST_BYTES) / UNIT_BYTES * UNIT_BYTES;
        if first(bytes) != first(self.bytes) && self.first.resize(first(bytes)).is_err() {
            self.rest.shrink_to(0);
            return Err(out_of_memory(bytes, "query_memory_bytes is used up"));
        }
        self.bytes = bytes;
        Ok(())
    }
}

fn out_of_memory(bytes: usize, reason: &str) -> Error {
    Error::with(Code::OutOfMemory, format!("the statement needs bytes={bytes}, and {reason}"))
        .hint("select fewer series or a shorter time range, try again later, or raise query_memory_bytes")
}
