//! Numbers the groups of an aggregation, and assigns the rows of each batch to them.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow_schema::{Field, Schema};
use datafusion::common::Result as DfResult;
use datafusion::common::config::ExecutionOptions;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::aggregates::group_values::GroupValues;
use datafusion::physical_plan::aggregates::order::GroupOrdering;

use super::dictionary_expr::{decoded, value_type};
use super::key_cache::KeyCache;
use super::key_memo::KeyMemo;
use super::local_groups::{LocalGroups, Splitter};
use super::operands::{OperandsBuilder, Rows, Sampled};
use super::text_groups::group_values;

/// A table of this many groups fits the CPU's cache.
const CACHED_GROUPS: usize = 1 << 15;
/// A lookup is *distant* if this many groups were added after the one that it finds.
const RECENT_GROUPS: usize = CACHED_GROUPS / 2;
/// Keys repeat only nearby if fewer than one in this many lookups are distant.
const LOOKUPS_PER_DISTANT: usize = 16;

/// The groups of the rows of one batch.
pub(super) struct Assignment<'a> {
    /// The columns that determine the keys.
    pub(super) sources: Vec<&'a ArrayRef>,
    pub(super) local: Option<LocalGroups>,
    /// The group of each local group, or without them of each row.
    pub(super) groups: &'a [usize],
    /// The number of groups so far.
    pub(super) total: usize,
}

impl Assignment<'_> {
    /// The group of each row.
    pub(super) fn of_rows(&self) -> Cow<'_, [usize]> {
        self.local.as_ref().map_or(Cow::Borrowed(self.groups), |local| local.spread(self.groups).into())
    }

    /// The group of each of `rows`.
    pub(super) fn of(&self, rows: &[u32]) -> Vec<usize> {
        let index = |row: usize| self.local.as_ref().map_or(row, |local| local.group_of(row));
        rows.iter().map(|row| self.groups[index(*row as usize)]).collect()
    }
}

pub(super) struct GroupTable {
    keys: Sampled,
    splitter: Splitter,
    cache: KeyCache,
    memo: KeyMemo,
    /// `None` without keys, when there is always one group. Holds dictionary keys as plain values, which hash faster.
    values: Option<Box<dyn GroupValues>>,
    groups: Vec<usize>,
    probe: Option<Probe>,
    /// Set once lookups have been given up.
    passed: Option<Passed>,
}

/// Measures whether lookups reduce the number of states enough to be worth their time.
struct Probe {
    lookups: usize,
    new_groups: usize,
    distant: usize,
    /// Set once there are many groups whose keys repeat only nearby. A small table then saves as much as a large one.
    is_local: bool,
    lookups_min: usize,
    new_share_max: f64,
}

/// Keys that became groups of their own without a lookup. The final stage merges them.
#[derive(Default)]
struct Passed {
    chunks: Vec<Vec<ArrayRef>>,
    groups: usize,
    bytes: usize,
}

impl GroupTable {
    pub(super) fn new(aggregate: &AggregateExec, operands: &mut OperandsBuilder) -> DfResult<Self> {
        let schema = aggregate.group_expr().group_schema(&aggregate.input().schema())?;
        let ordering = GroupOrdering::try_new(aggregate.input_order_mode())?;
        Self::of_keys(&aggregate.group_expr().input_exprs(), &schema, &ordering, operands)
    }

    /// `schema` has a field for each of `keys`.
    pub(super) fn of_keys(
        keys: &[Arc<dyn PhysicalExpr>],
        schema: &Schema,
        ordering: &GroupOrdering,
        operands: &mut OperandsBuilder,
    ) -> DfResult<Self> {
        let plain = schema.fields().iter().map(|field| {
            Field::new(field.name(), value_type(field.data_type()).clone(), field.is_nullable())
        });
        let plain = Arc::new(Schema::new(plain.collect::<Vec<_>>()));
        Ok(Self {
            keys: operands.keys(keys)?,
            splitter: Splitter::default(),
            cache: KeyCache::default(),
            memo: KeyMemo::default(),
            values: (!schema.fields().is_empty()).then(|| group_values(plain, ordering)).transpose()?,
            groups: Vec::new(),
            probe: None,
            passed: None,
        })
    }

    /// Lets a partial stage stop looking up keys if most of them are new, by DataFusion's thresholds.
    pub(super) fn allow_pass_through(&mut self, options: &ExecutionOptions) {
        self.probe = Some(Probe {
            lookups: 0,
            new_groups: 0,
            distant: 0,
            is_local: false,
            lookups_min: options.skip_partial_aggregation_probe_rows_threshold,
            new_share_max: options.skip_partial_aggregation_probe_ratio_threshold,
        });
    }

    pub(super) fn passes_through(&self) -> bool {
        self.passed.is_some()
    }

    /// Whether a partial stage should emit its groups now, because few of them will get more rows.
    pub(super) fn has_stale_groups(&self) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.is_local) && self.len() >= CACHED_GROUPS
    }

    pub(super) fn has_keys(&self) -> bool {
        self.values.is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.values.as_ref().map_or(1, |values| values.len())
            + self.passed.as_ref().map_or(0, |passed| passed.groups)
    }

    pub(super) fn size(&self) -> usize {
        self.values.as_ref().map_or(0, |values| values.size() + self.cache.size() + self.memo.size())
            + self.passed.as_ref().map_or(0, |passed| passed.bytes)
    }

    pub(super) fn assign<'a>(&'a mut self, rows: &'a Rows<'_>) -> DfResult<Assignment<'a>> {
        let (known, sources) = (self.len(), self.keys.sources(rows));
        let Some(values) = &mut self.values else {
            return Ok(Assignment {
                sources,
                local: Some(LocalGroups::whole(rows.len())),
                groups: &[0],
                total: 1,
            });
        };
        let local = self.splitter.split(&sources, rows.len());
        let keys = |sample: Option<&[u32]>| -> DfResult<Vec<ArrayRef>> {
            self.keys.values(rows, sample)?.iter().map(decoded).collect()
        };
        let firsts = local.as_ref().map(LocalGroups::firsts);
        if let Some(passed) = &mut self.passed {
            let (keys, count) = (keys(firsts)?, firsts.map_or(rows.len(), <[u32]>::len));
            self.groups.clear();
            self.groups.extend(known..known + count);
            passed.groups += count;
            passed.bytes += keys.iter().map(Array::get_array_memory_size).sum::<usize>();
            passed.chunks.push(keys);
        } else {
            let cached = if local.is_none() { self.cache.look_up(&sources, rows.len())? } else { None };
            let mut intern =
                |rows: &[u32], groups: &mut Vec<usize>| values.intern(&keys(Some(rows))?, groups);
            if let Some(cached) = &cached {
                if !cached.new_rows.is_empty() {
                    intern(&cached.new_rows, &mut self.groups)?;
                }
                self.cache.assign(cached, &mut self.groups);
            } else if !self.memo.assign(&sources, firsts, &mut self.groups, &mut intern)? {
                values.intern(&keys(firsts)?, &mut self.groups)?;
            }
            if self.probe.as_mut().is_some_and(|probe| probe.fails(&self.groups, known, values.len())) {
                self.passed = Some(Passed::default());
            }
        }
        Ok(Assignment { sources, local, groups: &self.groups, total: self.len() })
    }

    /// Removes groups and returns their keys as plain values.
    pub(super) fn emit(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let Some(values) = &mut self.values else { return Ok(Vec::new()) };
        let mut chunks = Vec::new();
        self.cache = KeyCache::default();
        self.memo.clear();
        if !values.is_empty() {
            chunks.push(values.emit(emit_to)?);
            if emit_to == EmitTo::All {
                // Emitting leaves the hash table of several keys filled.
                values.clear_shrink(0);
            }
        }
        chunks.extend(self.passed.iter_mut().flat_map(|passed| std::mem::take(passed).chunks));
        let column =
            |index: usize| Ok(concat(&chunks.iter().map(|keys| keys[index].as_ref()).collect::<Vec<_>>())?);
        (0..chunks.first().map_or(0, Vec::len)).map(column).collect()
    }
}

impl Probe {
    /// Takes the groups that a batch has found, and the size of the table before and after it.
    fn fails(&mut self, groups: &[usize], known: usize, total: usize) -> bool {
        self.lookups += groups.len();
        self.new_groups += total - known;
        if !self.is_local && known > RECENT_GROUPS {
            self.distant += groups.iter().filter(|group| **group < known - RECENT_GROUPS).count();
            self.is_local = total >= self.lookups_min && self.distant * LOOKUPS_PER_DISTANT < self.lookups;
        }
        self.lookups >= self.lookups_min && self.new_groups as f64 > self.new_share_max * self.lookups as f64
    }
}
