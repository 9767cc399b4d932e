//! Splits a batch into sets of rows with equal keys, without comparing or hashing the keys of each row.
//!
//! Several local groups may have the same keys. They meet in the hash table.

use arrow::array::ArrayRef;

use super::{codes, runs};

/// Mean run length from which runs are used without trying anything else.
const LONG_RUN_ROWS: usize = 32;
/// The same if all columns have such runs, so that nothing has to be numbered.
const MEDIUM_RUN_ROWS: usize = 16;
/// Mean run length below which runs do not pay.
const SHORT_RUN_ROWS: usize = 3;
/// Mean size below which scattered groups do not pay.
const SCATTERED_ROWS_MIN: usize = 4;
/// Rows that suffice to see that a column changes with nearly every row.
const PROBE_ROWS: usize = 65;
/// Batches for which numbering is not tried after it has lost.
const BACKOFF_BATCHES: usize = 15;

/// The local groups of a batch, in the order of their first rows.
pub(super) struct LocalGroups {
    firsts: Vec<u32>,
    pub(super) layout: Layout,
}

pub(super) enum Layout {
    /// Each group is a range of adjacent rows. Holds their ends.
    Runs(Vec<usize>),
    /// The group of each row.
    Scattered(Vec<u16>),
}

impl LocalGroups {
    pub(super) fn whole(rows: usize) -> Self {
        Self::of_runs(vec![0], rows)
    }

    fn of_runs(firsts: Vec<u32>, rows: usize) -> Self {
        let ends = firsts.iter().skip(1).map(|first| *first as usize).chain([rows]).collect();
        Self { firsts, layout: Layout::Runs(ends) }
    }

    pub(super) fn len(&self) -> usize {
        self.firsts.len()
    }

    pub(super) fn size(&self) -> usize {
        let layout = match &self.layout {
            Layout::Runs(ends) => size_of_val(ends.as_slice()),
            Layout::Scattered(groups) => size_of_val(groups.as_slice()),
        };
        layout + size_of_val(self.firsts.as_slice())
    }

    /// The first row of each group.
    pub(super) fn firsts(&self) -> &[u32] {
        &self.firsts
    }

    pub(super) fn group_of(&self, row: usize) -> usize {
        match &self.layout {
            Layout::Runs(ends) => ends.partition_point(|end| *end <= row),
            Layout::Scattered(groups) => groups[row].into(),
        }
    }

    /// Repeats a value of each group for each of its rows.
    pub(super) fn spread(&self, values: &[usize]) -> Vec<usize> {
        match &self.layout {
            Layout::Runs(ends) => {
                let mut rows = Vec::with_capacity(ends.last().copied().unwrap_or(0));
                ends.iter().zip(values).for_each(|(end, value)| rows.resize(*end, *value));
                rows
            }
            Layout::Scattered(groups) => groups.iter().map(|group| values[usize::from(*group)]).collect(),
        }
    }
}

/// Chooses the cheaper of runs and numbered values for each batch.
#[derive(Default)]
pub(super) struct Splitter {
    backoff: usize,
}

impl Splitter {
    /// Groups in which all `columns` are constant. `None` if there would be too many. `rows` is 1 to [`codes::ROWS_MAX`].
    pub(super) fn split(&mut self, columns: &[&ArrayRef], rows: usize) -> Option<LocalGroups> {
        let (steady, varying) = steady_runs(columns);
        let varying: Vec<&ArrayRef> = varying.into_iter().map(|index| columns[index]).collect();
        if varying.is_empty() {
            return Some(LocalGroups::of_runs(steady, rows));
        }
        let runs_of = |rows_min: usize| {
            // Finding the runs of a tag is wasted if a later column, such as a window, has none.
            for column in varying.iter().skip(1) {
                runs::starts(&column.slice(0, rows.min(PROBE_ROWS)), rows_min)?;
            }
            varying.iter().try_fold(steady.clone(), |mut all, column| {
                runs::merge(&mut all, runs::starts(column, rows_min)?);
                Some(all)
            })
        };
        if let Some(starts) = runs_of(MEDIUM_RUN_ROWS).filter(|starts| starts.len() * MEDIUM_RUN_ROWS <= rows)
        {
            return Some(LocalGroups::of_runs(starts, rows));
        }
        let is_tried = self.backoff == 0;
        self.backoff = self.backoff.saturating_sub(1);
        let numbered = is_tried.then(|| codes::number(&steady, &varying, rows, rows / SCATTERED_ROWS_MIN));
        let scattered = numbered.flatten().map(|numbered| LocalGroups {
            firsts: numbered.firsts,
            layout: Layout::Scattered(numbered.groups),
        });
        let count = scattered.as_ref().map_or(rows, LocalGroups::len);
        if scattered.is_some() && count * LONG_RUN_ROWS <= rows {
            return scattered;
        }
        let short = runs_of(SHORT_RUN_ROWS).filter(|starts| starts.len() <= 2 * count);
        if is_tried && (short.is_some() || scattered.is_none()) {
            self.backoff = BACKOFF_BATCHES;
        }
        short.map(|starts| LocalGroups::of_runs(starts, rows)).or(scattered)
    }
}

/// The starts of the runs of those `columns` that have long ones, and the indexes of the other columns. Of
/// dictionaries that share their keys, only the first is listed.
pub(super) fn steady_runs(columns: &[&ArrayRef]) -> (Vec<u32>, Vec<usize>) {
    let (mut steady, mut varying) = (vec![0], Vec::new());
    for (index, column) in columns.iter().enumerate() {
        if columns[..index].iter().take(8).any(|earlier| runs::shares_keys(earlier, column)) {
            continue;
        }
        match runs::starts(column, LONG_RUN_ROWS) {
            Some(starts) => runs::merge(&mut steady, starts),
            None => varying.push(index),
        }
    }
    (steady, varying)
}
