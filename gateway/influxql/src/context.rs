//! What the statements of one request share: the session, the defaults and the budgets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use engine::{Engine, Outcome, RequestMemory, ResultSender, ResultStream, Session};
use futures::future::BoxFuture;
use model::{Code, Error, Result, Zone};
use parking_lot::Mutex;
use query::ast::Statement;
use tokio::time::Instant;

/// The memory of all regular expressions of a request, and the time that matching them may take.
const PATTERN_BYTES_MAX: usize = 128 << 20;
const MATCH_TIME_MAX: Duration = Duration::from_secs(30);
const WARNINGS_MAX: usize = 16;

/// One request. Dropping it stops its regular expressions.
pub(crate) struct Context {
    pub engine: Arc<Engine>,
    pub session: Session,
    /// The parameter `db`.
    pub database: Option<String>,
    /// The parameter `rp`.
    pub policy: Option<String>,
    /// The value of `now()` in all statements.
    pub now_ns: i64,
    pub patterns: Arc<PatternBudget>,
    /// The queue of the response.
    pub queue: Arc<ResultSender<Bytes>>,
    /// What SHOW QUERIES lists for the current statement.
    description: String,
    warnings: Mutex<Vec<String>>,
}

impl Context {
    /// A context without a default database or policy.
    pub async fn new(engine: Arc<Engine>, session: Session, queue: ResultSender<Bytes>) -> Result<Self> {
        let patterns = PatternBudget {
            memory: Mutex::new(Memory::new(&engine).await?),
            time_left: Mutex::new(MATCH_TIME_MAX),
            is_cancelled: AtomicBool::new(false),
        };
        Ok(Self {
            now_ns: engine.context(None, Zone::UTC).now_ns,
            engine,
            session,
            database: None,
            policy: None,
            patterns: Arc::new(patterns),
            queue: Arc::new(queue),
            description: String::new(),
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

    /// Sets the text that SHOW QUERIES lists from now on.
    pub fn describe(&mut self, description: String) {
        self.description = description;
    }

    /// Runs a statement of the dialect in the user's session. `zone` is that of its windows.
    pub fn execute(&self, statement: Statement, zone: Zone) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            let cx = self.engine.context(None, zone);
            self.engine.execute_listed(&self.session, &cx, &self.description, statement).await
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

impl Drop for Context {
    fn drop(&mut self) {
        self.patterns.is_cancelled.store(true, Ordering::Relaxed);
    }
}

/// A share of the query memory, released on drop. It never takes the memory that writes need.
pub(crate) struct Memory {
    reservation: RequestMemory,
    bytes: usize,
}

impl Memory {
    async fn new(engine: &Engine) -> Result<Self> {
        Ok(Self { reservation: engine.reserve_request(0).await?, bytes: 0 })
    }

    pub fn grow(&mut self, bytes: usize) -> Result<()> {
        self.resize(self.bytes.saturating_add(bytes))
    }

    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        if bytes < self.bytes {
            self.reservation.shrink_to(bytes);
        } else if !self.reservation.grow_if_spare(bytes) {
            return Err(Error::with(Code::OutOfMemory, format!("the statement needs bytes={bytes}"))
                .hint("select fewer series or a shorter time range, or raise query_memory_bytes"));
        }
        self.bytes = bytes;
        Ok(())
    }
}

/// The memory and time that the regular expressions of a request may take.
pub(crate) struct PatternBudget {
    memory: Mutex<Memory>,
    time_left: Mutex<Duration>,
    is_cancelled: AtomicBool,
}

impl PatternBudget {
    /// Takes memory for compiling, until the request ends.
    pub fn charge(&self, bytes: usize) -> Result<()> {
        let mut memory = self.memory.lock();
        if memory.bytes.saturating_add(bytes) > PATTERN_BYTES_MAX {
            let detail = format!("the regular expressions need more than {PATTERN_BYTES_MAX} bytes");
            return Err(Error::with(Code::RequestTooLarge, detail).hint("simplify them"));
        }
        memory.grow(bytes)
    }

    /// Runs `work`, and counts its time. Its argument tells whether the time is over, or the client has left.
    pub fn timed<T>(&self, work: impl FnOnce(&dyn Fn() -> bool) -> T) -> T {
        let started = Instant::now();
        let deadline = started + *self.time_left.lock();
        let result = work(&|| self.is_cancelled.load(Ordering::Relaxed) || Instant::now() > deadline);
        let mut time_left = self.time_left.lock();
        *time_left = time_left.saturating_sub(started.elapsed());
        result
    }
}
