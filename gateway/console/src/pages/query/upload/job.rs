//! Runs the importer on a blocking thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use import::{DataFile, Limits, Observer, Options, Reporter, Sample, Server as _, Source, Summary};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::files::Upload;
use super::report::{REJECTED_MAX, Report, SAMPLE_ROWS};
use super::server::Local;
use crate::web::Operator;

/// Each has its own threads and buffers, outside the memory budgets.
const JOBS_MAX: usize = 2;
const WAIT_MAX: Duration = Duration::from_secs(30);
const TIME_MAX: Duration = Duration::from_mins(10);
const UNPACKED_BYTES_MAX: u64 = 500 << 20;
const TABLES_MAX: usize = 100_000;
const PENDING_BYTES_MAX: usize = 16 << 20;

/// Limits the jobs that run on this node.
pub(super) struct Jobs {
    all: Arc<Semaphore>,
    /// One job for each user, so that nobody takes all.
    users: Mutex<BTreeMap<Arc<str>, Weak<Semaphore>>>,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { all: Arc::new(Semaphore::new(JOBS_MAX)), users: Mutex::default() }
    }
}

/// A preview or an import.
pub(super) struct Job {
    pub operator: Operator,
    pub file: Arc<Upload>,
    pub options: Options,
    /// Whether a preview takes the tags that the importer suggests.
    pub guesses_tags: bool,
}

impl Jobs {
    /// Dropping the future stops a preview. An import goes on, so that it does not leave half of a file.
    pub async fn run(&self, job: Job) -> Result<Report> {
        let (own, all) = (self.of_user(&job.operator.session.user), Arc::clone(&self.all));
        let permits = timeout(WAIT_MAX, async { (own.acquire_owned().await, all.acquire_owned().await) });
        let permits = permits.await.map_err(|_| {
            let text = format!("a node reads {JOBS_MAX} uploads at once, and one for each user");
            Error::text(Code::Overloaded, text).hint("nothing was imported: try again when one has finished")
        })?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let _stop_on_leave = job.options.dry_run.then(|| StopOnDrop(Arc::clone(&is_stopped)));
        let (engine, session) = (Arc::clone(&job.operator.engine), job.operator.session.clone());
        let stop = StopOnDrop(Arc::clone(&is_stopped));
        let (done, is_done) = tokio::sync::oneshot::channel::<()>();
        tokio::spawn(async move {
            tokio::select! {
                _ = is_done => {}
                () = sleep(TIME_MAX) => {}
                _ = session.terminated() => {}
                () = engine.shutting_down() => {}
            }
            drop(stop);
        });
        let limits = Limits {
            unpacked_bytes_max: Some(UNPACKED_BYTES_MAX),
            tables_max: Some(TABLES_MAX),
            pending_bytes_max: Some(PENDING_BYTES_MAX),
            is_stopped,
        };
        let work = tokio::task::spawn_blocking(move || {
            let _held = (permits, done);
            job.run(&limits)
        });
        work.await.map_err(Error::internal)
    }

    fn of_user(&self, user: &Arc<str>) -> Arc<Semaphore> {
        let mut users = self.users.lock();
        users.retain(|_, turn| turn.strong_count() > 0);
        let turn = users.get(user).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        users.insert(Arc::clone(user), Arc::downgrade(&turn));
        turn
    }
}

struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Job {
    fn run(mut self, limits: &Limits) -> Report {
        let existing = Local(&self.operator).writer(&self.options.into).map(|writer| writer.table());
        if let Ok(table) = &existing
            && self.options.tags.is_empty()
        {
            self.options.tags = table.tags.iter().map(|tag| tag.name.clone()).collect();
        }
        let (mut report, suggested) = self.attempt(limits);
        if self.guesses_tags && self.options.dry_run && !suggested.is_empty() {
            self.options.tags = suggested;
            (report, _) = self.attempt(limits);
        }
        Report { has_table: existing.is_ok(), ..report }
    }

    /// Also returns the tags that the importer asks for.
    fn attempt(&self, limits: &Limits) -> (Report, Vec<String>) {
        let Options { into, tags, dry_run, .. } = self.options.clone();
        let report = Report { into, tags, is_preview: dry_run, ..Report::default() };
        let recorder = Recorder { report: RefCell::new(report), suggested: RefCell::default() };
        let imported = self.import(limits, &recorder);
        let mut report = recorder.report.into_inner();
        match imported {
            Ok(mut summary) => (report.error, report.summary) = (summary.error.take(), Some(summary)),
            Err(error) if error.code() == Code::InvalidEncoding => {
                report.error =
                    Some(error.hint("choose the file's encoding under Encoding, or correct the line"));
            }
            Err(error) => report.error = Some(error),
        }
        (report, recorder.suggested.into_inner())
    }

    fn import(&self, limits: &Limits, recorder: &Recorder) -> Result<Summary> {
        let content = self.file.file.lock();
        let source = Source::from_file(&self.file.name, &content, limits.clone())?;
        let name = self.options.name.clone().filter(|_| !self.options.tags.is_empty());
        let file = DataFile::open(source, None, Options { name, ..self.options.clone() })?;
        // If this fails, so does the import, which says why.
        recorder.report.borrow_mut().sample = file.sample(SAMPLE_ROWS).unwrap_or_default();
        file.import(&Local(&self.operator), recorder, self.operator.now_ms() / 1_000)
    }
}

struct Recorder {
    report: RefCell<Report>,
    suggested: RefCell<Vec<String>>,
}

impl Observer for Recorder {
    fn progress(&self, _: u64) {}

    fn skipped(&self, error: &Error) {
        let rejected = &mut self.report.borrow_mut().rejected;
        if rejected.len() < REJECTED_MAX {
            rejected.push(error.clone());
        }
    }
}

impl Reporter for Recorder {
    fn note(&self, text: &str) {
        self.report.borrow_mut().notes.push(text.to_owned());
    }

    fn planned(&self, sample: &dyn Fn(usize) -> Result<Sample>) {
        let mut report = self.report.borrow_mut();
        // Without a valid row, the cells as the file spells them say more.
        if let Some(sample) = sample(SAMPLE_ROWS).ok().filter(|sample| !sample.rows.is_empty()) {
            report.sample = sample;
        }
    }

    fn plan(&self, text: &dyn Fn() -> Result<String>) -> Result<()> {
        let mut report = self.report.borrow_mut();
        if report.is_preview {
            report.plan = text()?;
        }
        Ok(())
    }

    fn offers_tags(&self) -> bool {
        true
    }

    fn needs_tags(&self, tags: &[String]) {
        self.suggested.replace(tags.to_vec());
    }
}
