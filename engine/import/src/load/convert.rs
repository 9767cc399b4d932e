//! Converts a block of cells to arrays. It needs no earlier line, so blocks can be converted in parallel.

use std::collections::BTreeMap;

use arrow::array::ArrayRef;
use model::{Code, Error, Result, Value, Zone, format_timestamp};

use super::cells::{Cells, Misfit, pick, ticks};
use super::children::{Child, ChildCache, ChildRefs};
use super::column::Column;
use super::fractions::Fraction;
use super::job::Job;
use super::repeats::RowKey;
use crate::message::{bad_line, excerpt, list};
use crate::parse::local_time::Instant;
use crate::parse::number::has_leading_zeros;
use crate::plan::child_name::Naming;
use crate::plan::field::Field;
use crate::read::block::{Block, Row};

/// A converted block. A bad row has a place in each array and list, with any value.
pub struct Converted {
    /// The time first.
    pub arrays: Vec<ArrayRef>,
    pub lines: Vec<u64>,
    pub ticks: Vec<i64>,
    /// The hashes of the second column of a composite key; empty without one.
    pub composites: Vec<u64>,
    pub children: ChildRefs,
    /// Malformed lines, each with the number of rows before it.
    pub faults: Vec<(usize, Error)>,
    /// The first error of each bad row.
    pub bad_rows: BTreeMap<usize, Error>,
    /// The rows with a local time that a clock change skipped.
    pub moved_rows: Vec<usize>,
    /// Each word that was read as NULL, with its row.
    pub null_words: Vec<(usize, String)>,
}

impl Converted {
    #[inline]
    pub fn key(&self, row: usize, table: usize, ticks: i64) -> RowKey {
        RowKey { table, ticks, composite: self.composites.get(row).copied().unwrap_or(0) }
    }
}

/// The state of one thread.
pub struct Converter<'a> {
    rules: Rules<'a>,
    children: ChildCache,
    zone: Zone,
}

/// Converts single cells by the general rules, and collects what there is to report.
struct Rules<'a> {
    job: &'a Job<'a>,
    cells: Cells<'a>,
    bad_rows: BTreeMap<usize, Error>,
    moved_rows: Vec<usize>,
    null_words: Vec<(usize, String)>,
    /// The name of a table is built here, so that its copy is allocated only once.
    name: String,
}

impl<'a> Converter<'a> {
    pub fn new(job: &'a Job<'a>, thread: usize) -> Self {
        let (bad_rows, moved_rows, null_words, name) = Default::default();
        let rules = Rules { job, cells: Cells::new(job.args), bad_rows, moved_rows, null_words, name };
        Self { rules, children: ChildCache::new(&job.plan, thread), zone: job.args.zone() }
    }

    /// The time, the file's tags and the other values of one row.
    pub fn row(&mut self, block: &Block, index: usize) -> Result<Vec<Value>> {
        let (rules, row) = (&mut self.rules, block.row(index));
        let (job, mut values) = (rules.job, vec![Value::Timestamp(rules.time(block, index)?)]);
        let tags = rules.child(row)?.tags;
        values.extend(job.plan.given_tags(&tags).map(|(_, tag)| tag.clone()));
        for field in &job.plan.values {
            values.push(rules.value(row, field)?);
        }
        Ok(values)
    }

    /// `tables` is the number of tables that have got rows so far. No result depends on it.
    pub fn convert(&mut self, block: &mut Block, tables: usize) -> Result<Converted> {
        let Self { rules, children: cache, zone } = self;
        let (job, rows) = (rules.job, block.rows());
        let (plan, column) = (&job.plan, |field| Column::new(field, rows, &job.args.null, *zone));
        let mut time = column(&plan.time).primary(plan.times.of_all());
        let mut values: Vec<_> = plan.values.iter().map(column).collect();
        time.take_typed(block)?;
        for (at, column) in values.iter_mut().enumerate() {
            if plan.key == Some(at) || !column.take_unchanged(block) {
                column.take_typed(block)?;
            }
        }
        for &column in cache.columns() {
            if block.words(column).is_none() {
                block.format_cells(column, 0..rows)?;
            }
        }
        let mut children = cache.start_block(tables);
        // The order of the columns decides which error a row with several bad cells reports.
        for tile in block.tiles() {
            time.add(block, tile.clone(), &mut |row| {
                rules.apply(row, |rules| rules.time(block, row)).map_or(Value::Null, Value::Timestamp)
            });
            for (column, field) in values.iter_mut().zip(&plan.values) {
                column.add(block, tile.clone(), &mut |row| {
                    rules.apply(row, |rules| rules.value(block.row(row), field)).unwrap_or_default()
                });
            }
            cache.add(block, tile, &mut children, |row| {
                let words = rules.null_words.len();
                let child = rules.apply(row, |rules| rules.child(block.row(row)))?;
                Some((child, rules.null_words.len() > words))
            })?;
        }
        let key = plan.key.and_then(|key| values.get(key).zip(plan.values.get(key)));
        if let Some((column, field)) = key {
            for &row in column.null_rows() {
                let (file, line, label) = (job.input.file(), block.line(row), excerpt(&field.label));
                let error = || Error::with(Code::KeyNull, format!("file={file} line={line} column={label}"));
                rules.bad_rows.entry(row).or_insert_with(error);
            }
        }
        let (ticks, composites) =
            (time.ticks().to_vec(), key.map(|(key, _)| key.hashes()).unwrap_or_default());
        let arrays = [time].into_iter().chain(values).map(|column| column.finish(rows));
        Ok(Converted {
            arrays: arrays.collect::<Result<_, _>>().map_err(|e| Error::internal(&e).caused_by(e))?,
            lines: (0..rows).map(|row| block.line(row)).collect(),
            ticks,
            composites,
            children,
            faults: std::mem::take(&mut block.faults),
            bad_rows: std::mem::take(&mut rules.bad_rows),
            moved_rows: std::mem::take(&mut rules.moved_rows),
            null_words: std::mem::take(&mut rules.null_words),
        })
    }
}

impl Rules<'_> {
    /// Runs `step` unless the row is already bad. `None` means that it is bad now.
    fn apply<T>(&mut self, row: usize, step: impl FnOnce(&mut Self) -> Result<T>) -> Option<T> {
        if self.bad_rows.contains_key(&row) {
            return None;
        }
        let result = step(self);
        self.null_words.extend(self.cells.null_words.drain(..).map(|word| (row, word)));
        result.map_err(|error| self.bad_rows.insert(row, error)).ok()
    }

    fn time(&mut self, block: &Block, index: usize) -> Result<i64> {
        let (job, field, row) = (self.job, &self.job.plan.time, block.row(index));
        let cell = row.cell(field.source);
        if cell.is_blank() || self.cells.is_declared_null(cell) {
            return Err(job.error(row.line, field, "the time is missing"));
        }
        let ns = self.cells.instant(cell.trimmed(), field).and_then(|instant| match instant {
            Instant::Unique(ns) => Ok(ns),
            Instant::Skipped(ns) => {
                self.moved_rows.push(index);
                Ok(ns)
            }
            Instant::Repeated { first, second } => {
                let mut table = String::new();
                job.plan.name.fill_series(row, &mut table);
                pick(job.occurrence(&table, row.line, first), first, second)
            }
        });
        let ticks = ns.and_then(|ns| ticks(ns, field)).map_err(|misfit| job.misfit(row, field, misfit))?;
        let name = if job.plan.times.first_ticks.is_empty() { String::new() } else { self.table_name(row) };
        let accepted = job.plan.times.of_table(&name);
        if accepted.contains(&ticks) {
            return Ok(ticks);
        }
        let show = |ticks: &i64| format_timestamp(*ticks, field.column.precision, Zone::UTC);
        let (first, last) = (show(accepted.start()), show(accepted.end()));
        let what = format!("value={} is outside the time range of its table", show(&ticks));
        Err(job.error(row.line, field, &what).hint(format!(
            "the accepted range is {first} to {last}; extend it with ALTER DATABASE .. KEEP for older rows, \
             or raise the table's own KEEP; if a stream reads the table, older rows do not change its final results, so \
             correct those in its target"
        )))
    }

    fn value(&mut self, row: Row<'_>, field: &Field) -> Result<Value> {
        self.cells.value(row.cell(field.source), field).map_err(|misfit| self.job.misfit(row, field, misfit))
    }

    fn child(&mut self, row: Row<'_>) -> Result<Child> {
        let plan = &self.job.plan;
        let mut tags = Vec::with_capacity(plan.tags.len());
        for field in &plan.tags {
            tags.push(self.tag(row, field)?);
        }
        for &at in &plan.absent_tags {
            tags.insert(at, Value::Null);
        }
        plan.name.fill(row, &mut self.name);
        let stored = &self.job.children;
        if plan.lacks_device_tag && plan.name.naming != Naming::Given {
            let matches = stored.others(plan, "", &tags);
            if matches.len() > 1 {
                let what = format!(
                    "has the tags of several child tables: {}",
                    list(matches.iter().map(|(name, _)| name), ", ")
                );
                return Err(bad_line(self.job.input.file(), row.line, &what)
                    .hint("add the missing tags to the file, or choose the table with --name"));
            }
        }
        if plan.name.naming == Naming::Given || stored.has(plan, &self.name, &tags) {
            return Ok(Child { name: self.name.clone(), tags });
        }
        let fraction = |(field, tag): (&Field, &Value)| Fraction::of(tag, row.cell(field.source).trimmed());
        let fractions: Vec<_> = plan.given_tags(&tags).filter_map(fraction).collect();
        let mut others = stored.others(plan, &self.name, &tags);
        let fits = |name: &str| fractions.iter().all(|fraction| fraction.fits(name));
        let fits_loosely = |name: &str| fractions.iter().all(|fraction| fraction.fits_loosely(name));
        let has_fitting = others.iter().any(|(name, _)| fits(name));
        others.retain(|(name, _)| if has_fitting { fits(name) } else { fits_loosely(name) });
        let name = match ingest::identity::choose(&self.job.args.into.table, true, &others, |child| *child) {
            ingest::identity::Choice::Existing((name, _)) => name.to_owned(),
            // Only the template's name keeps the spelling.
            _ if !fractions.iter().all(Fraction::is_plain) => self.name.clone(),
            _ => self.new_name(&tags),
        };
        Ok(Child { name, tags })
    }

    /// The name under which line protocol finds a new child. `self.name` is the template's.
    fn new_name(&self, tags: &[Value]) -> String {
        let (plan, table) = (&self.job.plan, &self.job.args.into.table);
        if plan.name.naming == Naming::Points {
            let named: Vec<_> =
                plan.given_tags(tags).map(|(field, tag)| (field.column.name.as_str(), tag)).collect();
            return ingest::points::series_table_name(table, &named);
        }
        // Without the list, an earlier import may have stored the series under the template's name.
        if self.job.children.is_listed && !plan.name.columns().eq(plan.tags.iter().map(|tag| tag.source)) {
            return ingest::points::imported_table_name(table, tags);
        }
        self.name.clone()
    }

    /// Empty if the row has no table. Its errors and NULL words are reported when its tags are converted.
    fn table_name(&mut self, row: Row<'_>) -> String {
        let words = self.cells.null_words.len();
        let child = self.child(row);
        self.cells.null_words.truncate(words);
        child.map(|child| child.name).unwrap_or_default()
    }

    fn tag(&mut self, row: Row<'_>, field: &Field) -> Result<Value> {
        match self.value(row, field)? {
            Value::Int(_) | Value::UInt(_) if has_leading_zeros(row.cell(field.source).trimmed()) => {
                let misfit = Misfit::new(
                    "would lose its leading zeros as a number",
                    "import into a super table whose tag is text",
                );
                Err(self.job.misfit(row, field, misfit))
            }
            value => Ok(value),
        }
    }
}
