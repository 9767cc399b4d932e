//! Finds the table of each row.
//!
//! Each thread converts a spelling of the tags once and numbers it ([`ChildCache`]). [`Children`] then checks these
//! against earlier lines, in file order. A normal table is a single child without tags.

use std::ops::Range;

use hashbrown::HashMap;
use model::limits::{NAME_BYTES_MAX, check_table_name};
use model::{Error, Result, Value, quote_text};

use super::job::Job;
use super::spellings::Spellings;
use super::stored::{are_same, is_series, tags_key};
use crate::message::{excerpt, list};
use crate::plan::Plan;
use crate::plan::child_name::Naming;
use crate::read::block::Block;
use crate::read::words::Words;

/// A cache starts again at this size, because bad lines can have any number of spellings.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// Each table raises that size by this much. Without its spelling, every row of a table is converted singly.
const CACHE_BYTES_PER_TABLE: usize = 128;

/// A table that gets rows.
pub struct Child {
    /// Its name.
    pub name: String,
    /// In the super table's order; empty for a normal table.
    pub tags: Vec<Value>,
}

impl Child {
    /// About what it adds to a write that names it.
    pub(super) fn bytes(&self) -> usize {
        let tags = self.tags.iter().map(|tag| match tag {
            Value::Text(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        });
        self.name.len() + self.tags.len() * size_of::<u64>() + tags.sum::<usize>()
    }
}

/// The spellings of the rows of one block.
pub struct ChildRefs {
    thread: usize,
    /// The number of the first of `new`. The thread has forgotten any earlier spellings from this number on.
    first_new: usize,
    new: Vec<Child>,
    /// The number of each row's spelling.
    spellings: Vec<usize>,
}

/// Numbers the spellings of the cells that decide a row's table.
pub struct ChildCache {
    thread: usize,
    columns: Vec<usize>,
    known: Spellings,
    /// Whether each spelling has NULL words. It is then converted for every row, so that the words are counted.
    has_null_words: Vec<bool>,
    /// The spellings of some rows, and where each ends.
    keys: Vec<u8>,
    key_ends: Vec<usize>,
    /// If all columns of the block are [`Words`]: for each code of one of them, a row that has it, and its spelling.
    last_rows: Vec<Option<(usize, usize)>>,
}

impl ChildCache {
    pub fn new(plan: &Plan, thread: usize) -> Self {
        let mut columns: Vec<_> = plan.tags.iter().map(|tag| tag.source).chain(plan.name.columns()).collect();
        columns.sort_unstable();
        columns.dedup();
        let (known, has_null_words, keys, key_ends) = Default::default();
        Self { thread, columns, known, has_null_words, keys, key_ends, last_rows: Vec::new() }
    }

    /// `tables` is the number of tables that have got rows so far.
    pub fn start_block(&mut self, tables: usize) -> ChildRefs {
        if self.known.memory_bytes() > CACHE_BYTES_MAX + tables * CACHE_BYTES_PER_TABLE {
            (self.known, self.has_null_words) = Default::default();
        }
        self.last_rows.clear();
        ChildRefs {
            thread: self.thread,
            first_new: self.known.count(),
            new: Vec::new(),
            spellings: Vec::new(),
        }
    }

    /// The columns that decide a row's table. They must be [`Words`], or their cells must have their text.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Adds the next rows. `convert` gives a row's child and whether its tags have NULL words, or `None` for a bad row.
    pub fn add(
        &mut self,
        block: &Block,
        rows: Range<usize>,
        refs: &mut ChildRefs,
        mut convert: impl FnMut(usize) -> Option<(Child, bool)>,
    ) -> Result<()> {
        let words: Option<Vec<&Words>> = self.columns.iter().map(|column| block.words(*column)).collect();
        let mut words = words.unwrap_or_default();
        // The column with the most words says most about a row's table.
        words.sort_by_key(|column| column.count());
        let Some((leader, others)) = words.split_last() else {
            return self.add_spelled(block, rows, refs, &mut convert);
        };
        self.last_rows.resize(leader.count(), None);
        for (row, code) in rows.clone().zip(leader.codes_of(rows)?) {
            let code = usize::from(*code);
            if let Some((earlier, number)) = *self.last_row(code)?
                && others.iter().all(|column| column.codes.get(earlier) == column.codes.get(row))
            {
                refs.spellings.push(number);
                continue;
            }
            self.add_spelled(block, row..row + 1, refs, &mut convert)?;
            let number =
                refs.spellings.last().filter(|number| self.has_null_words.get(**number) == Some(&false));
            *self.last_row(code)? = number.map(|number| (row, *number));
        }
        Ok(())
    }

    #[inline]
    fn last_row(&mut self, code: usize) -> Result<&mut Option<(usize, usize)>> {
        self.last_rows.get_mut(code).ok_or_else(|| Error::internal("a code without a word"))
    }

    /// [`Self::add`] by the text of the cells.
    fn add_spelled(
        &mut self,
        block: &Block,
        rows: Range<usize>,
        refs: &mut ChildRefs,
        convert: &mut impl FnMut(usize) -> Option<(Child, bool)>,
    ) -> Result<()> {
        self.spell(block, rows.clone());
        let mut start = 0;
        for (row, &end) in rows.zip(&self.key_ends) {
            let key = self.keys.get(std::mem::replace(&mut start, end)..end);
            let key = key.ok_or_else(|| Error::internal("a row without a spelling"))?;
            let number = match self.known.find(key) {
                Some(number) => {
                    if self.has_null_words.get(number) == Some(&true) {
                        convert(row);
                    }
                    number
                }
                None => convert(row).map_or(usize::MAX, |(child, has_null_words)| {
                    self.has_null_words.push(has_null_words);
                    refs.new.push(child);
                    self.known.add(key)
                }),
            };
            refs.spellings.push(number);
        }
        Ok(())
    }

    fn spell(&mut self, block: &Block, rows: Range<usize>) {
        self.keys.clear();
        self.key_ends.clear();
        for row in rows.map(|row| block.row(row)) {
            for cell in self.columns.iter().map(|column| row.raw(*column)) {
                cell.append_to(&mut self.keys);
                // These bytes do not occur in UTF-8, so they also end the cell.
                self.keys.push(0xf8 + cell.kind() as u8);
            }
            self.key_ends.push(self.keys.len());
        }
    }
}

/// The tables of the rows so far, numbered from 0.
pub struct Children<'a> {
    job: &'a Job<'a>,
    pub all: Vec<Child>,
    /// The names of `all`, with the same numbers.
    names: Spellings,
    /// For each thread, what its spellings stand for.
    spellings: Vec<Vec<Spelling>>,
}

enum Spelling {
    Table(usize),
    /// No good row has had it yet.
    Unchecked(Box<Child>),
}

impl<'a> Children<'a> {
    pub fn new(job: &'a Job<'a>) -> Self {
        Self { job, all: Vec::new(), names: Spellings::default(), spellings: Vec::new() }
    }

    /// Takes the new spellings of the next block.
    pub fn start_block(&mut self, refs: &mut ChildRefs) {
        self.spellings.resize_with(self.spellings.len().max(refs.thread + 1), Vec::new);
        if let Some(spellings) = self.spellings.get_mut(refs.thread) {
            spellings.truncate(refs.first_new);
            spellings.extend(refs.new.drain(..).map(|child| Spelling::Unchecked(Box::new(child))));
        }
    }

    /// The number of a row's table, if an earlier row had the same spelling.
    #[inline]
    pub fn known(&self, refs: &ChildRefs, row: usize) -> Option<usize> {
        match self.spellings.get(refs.thread)?.get(*refs.spellings.get(row)?)? {
            Spelling::Table(number) => Some(*number),
            Spelling::Unchecked(_) => None,
        }
    }

    /// The number of the table of any other row. A name that belongs to a child with other tags is refused.
    pub fn check(&mut self, refs: &ChildRefs, row: usize, line: u64) -> Result<usize> {
        let spelling = self.spellings.get_mut(refs.thread).zip(refs.spellings.get(row));
        let missing = || Error::internal("a row without a table");
        let spelling =
            spelling.and_then(|(spellings, number)| spellings.get_mut(*number)).ok_or_else(missing)?;
        let Spelling::Unchecked(child) = &mut *spelling else { return Err(missing()) };
        let mut known = self.names.find(child.name.as_bytes());
        if let Some(name) = second_name(self.job, child, known.and_then(|number| self.all.get(number))) {
            known = self.names.find(name.as_bytes());
            child.name = name;
        }
        check_child(self.job, child, known.and_then(|number| self.all.get(number)), line)?;
        let number = known.unwrap_or(self.all.len());
        if let (Spelling::Unchecked(child), None) =
            (std::mem::replace(spelling, Spelling::Table(number)), known)
        {
            self.names.add(child.name.as_bytes());
            self.all.push(*child);
        }
        Ok(number)
    }

    /// For each new table with the tags of a stored one, or of one that an earlier line spelled differently: both names.
    pub fn twins(&self) -> Vec<(String, String)> {
        let stored = &self.job.children;
        let mut first_names: HashMap<String, &String> = HashMap::new();
        let mut twins = Vec::new();
        for child in &self.all {
            if let Some((other, _)) = stored.others(&self.job.plan, &child.name, &child.tags).first() {
                twins.push((child.name.clone(), (*other).to_owned()));
            } else if self.job.plan.name.naming != Naming::Given && stored.tags(&child.name).is_none() {
                let first = *first_names.entry(tags_key(&child.tags)).or_insert(&child.name);
                if *first != child.name {
                    twins.push((child.name.clone(), first.clone()));
                }
            }
        }
        twins
    }
}

/// Another name for a child whose tags give the same name as those of another, such as `a.b` and `a_b`. Later imports
/// find it by its tags, so it needs the list of the stored children.
fn second_name(job: &Job<'_>, child: &Child, earlier: Option<&Child>) -> Option<String> {
    let naming = job.plan.name.naming;
    if naming == Naming::Given || !job.children.is_listed {
        return None;
    }
    let taken = earlier.map(|earlier| &earlier.tags).or_else(|| job.children.tags(&child.name))?;
    let table = &job.args.into.table;
    let joined = |tags: &[Value]| ingest::points::imported_table_name(table, tags);
    let is_taken_by_it = if earlier.is_some() {
        are_same(taken, &child.tags)
    } else {
        is_series(&job.plan, taken, &child.tags)
    };
    if is_taken_by_it || joined(taken) != joined(&child.tags) {
        return None;
    }
    let given = job.plan.given_tags(&child.tags).map(|(field, tag)| (field.column.name.as_str(), tag));
    let hashed = ingest::points::series_table_name(table, &given.collect::<Vec<_>>());
    let has_fraction = child.tags.iter().any(|tag| matches!(tag, Value::Float(_) | Value::Double(_)));
    if has_fraction && child.name != joined(&child.tags) && child.name != hashed {
        // The hash is the same for `1.1` and `1.10`. Only the first name tells them apart.
        return Some(format!("{}_{hashed}", child.name));
    }
    (naming == Naming::Tags).then_some(hashed)
}

fn check_child(job: &Job<'_>, child: &Child, earlier: Option<&Child>, line: u64) -> Result<()> {
    let Some(first_tag) = job.plan.tags.first() else { return Ok(()) };
    let expected = match earlier {
        Some(earlier) => Some((&earlier.tags, "had other tags in an earlier line")),
        None => job.children.tags(&child.name).map(|tags| (tags, "exists with other tags")),
    };
    if let Some((tags, what)) = expected.filter(|(tags, _)| !is_series(&job.plan, tags, &child.tags)) {
        let literal = |tag: &Value| match tag {
            Value::Text(text) => quote_text(text),
            other => other.to_string(),
        };
        let show = |tags: &[Value]| list(tags.iter().map(literal), ", ");
        let (name, has, given) = (excerpt(&child.name), show(tags), show(&child.tags));
        let what = format!("table {name} {what}: it has ({has}), this line has ({given})");
        let hint = if has != given && has.replace('.', "_") == given.replace('.', "_") {
            "a dot becomes _ in a name: add a column tbname with another name for one of the devices"
        } else {
            "use a --name that is unique per device, or ALTER TABLE .. SET TAG if it is the same device"
        };
        return Err(job.error(line, first_tag, &what).hint(hint));
    }
    if job.plan.name.naming == Naming::Points && job.children.tags(&child.name).is_none() {
        check_policy(job, child, line)?;
    }
    if check_table_name(&child.name).is_err() {
        let what = format!("produces an invalid table name: \"{}\"", excerpt(&child.name));
        return Err(job
            .error(line, first_tag, &what)
            .hint(format!("--name must produce 1 to {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// The default policy's series have no `_rp`. A new child with that policy's name would hold their points a second time.
fn check_policy(job: &Job<'_>, child: &Child, line: u64) -> Result<()> {
    match job.plan.given_tags(&child.tags).find(|(field, _)| field.column.name == ingest::RETENTION_POLICY) {
        Some((field, Value::Text(policy))) if job.default_policy_names.contains(&quote_text(policy)) => {
            let what = format!("value={} names the default retention policy", excerpt(policy));
            Err(job.error(line, field, &what).hint("leave the cell empty for the default policy"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_may_grow_with_the_number_of_tables() {
        let (columns, known, has_null_words, keys, key_ends) = Default::default();
        let mut cache =
            ChildCache { thread: 0, columns, known, has_null_words, keys, key_ends, last_rows: Vec::new() };
        cache.known.add(&vec![0; CACHE_BYTES_MAX]);
        assert_eq!(cache.start_block(1).first_new, 1);
        assert_eq!(cache.start_block(0).first_new, 0);
    }
}
