//! Merges memtables and files into one deduplicated sequence, ordered by table, timestamp and key.
//!
//! The merge moves ranges of rows: the input with the smallest key emits everything before the next input's first
//! row. Only duplicate keys are merged row by row, taking the newest value of each column.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use model::invariant::Invariant as _;
use model::{Result, TableUid};

use super::chunk::ChunkSource;
use super::file_source::FileSource;
use super::memtable_source::{Chain, MemtableSource};
use crate::rows::{BatchBuilder, BatchLimit, KeyKind, Projection, Rank, RowKey, RowSet, Segment, TextKey};

/// A merge waits for the first rows of this many remote files, while those of as many more are on their way.
const STARTED_FILES_MAX: usize = 8;

/// One input.
#[derive(Debug)]
pub(crate) enum Source {
    Mem(Box<MemtableSource>),
    Chunk(Box<ChunkSource>),
    File(Box<FileSource>),
}

impl Source {
    fn remote_file(&mut self) -> Option<&mut FileSource> {
        match self {
            Self::File(source) if source.is_remote() => Some(source.as_mut()),
            Self::File(_) | Self::Mem(_) | Self::Chunk(_) => None,
        }
    }

    /// The next table that may have rows.
    fn peek(&mut self) -> Result<Option<TableUid>> {
        match self {
            Self::Mem(source) => source.peek(),
            Self::Chunk(source) => source.peek(),
            Self::File(source) => source.peek(),
        }
    }

    /// The next rows of `table`, from an input that is read on demand.
    fn next_segment(&mut self, table: TableUid) -> Result<Option<Segment>> {
        match self {
            Self::Mem(_) => Ok(None),
            Self::Chunk(source) => source.next_segment(table),
            Self::File(source) => source.next_segment(table),
        }
    }
}

/// The source of a cursor's next segments.
#[derive(Debug)]
enum CursorInput {
    Chain(Chain),
    /// Index of a file or chunk, which is read on demand.
    Source(usize),
}

/// A position in a strictly ascending sequence of the current table's rows.
#[derive(Debug)]
struct Cursor {
    current: Segment,
    feed: CursorInput,
}

impl Cursor {
    #[inline]
    fn head<K: RowKey>(&self, number: usize) -> Result<Reverse<(i64, K, usize)>> {
        Ok(Reverse((self.current.first_tick()?, K::of(&self.current.rows, self.current.start), number)))
    }
}

/// A running merge, specialized by key type.
#[derive(Debug)]
pub(crate) enum Merge {
    Times(MergeBy<()>),
    Numbers(MergeBy<i64>),
    Texts(MergeBy<TextKey>),
}

impl Merge {
    /// `projection` must match that of the sources.
    pub(crate) fn new(sources: Vec<Source>, projection: &Projection) -> Self {
        let columns = projection.columns.len();
        match projection.key {
            KeyKind::None => Self::Times(MergeBy::new(sources, columns)),
            KeyKind::Number(_) => Self::Numbers(MergeBy::new(sources, columns)),
            KeyKind::Text(_) => Self::Texts(MergeBy::new(sources, columns)),
        }
    }

    /// Fills `output` up to `limit`, stopping early at an input boundary if that avoids a copy. Returns false once
    /// the inputs are exhausted.
    pub(crate) fn fill(&mut self, output: &mut BatchBuilder, limit: BatchLimit) -> Result<bool> {
        match self {
            Self::Times(merge) => merge.fill(output, limit),
            Self::Numbers(merge) => merge.fill(output, limit),
            Self::Texts(merge) => merge.fill(output, limit),
        }
    }

    /// Whether one of the inputs is a remote file.
    pub(crate) fn has_remote_file(&self) -> bool {
        let (Self::Times(MergeBy { sources, .. })
        | Self::Numbers(MergeBy { sources, .. })
        | Self::Texts(MergeBy { sources, .. })) = self;
        sources.iter().any(|source| matches!(source, Source::File(source) if source.is_remote()))
    }

    /// Requests the next rows of all remote files at once, which share `window` equally. Returns how much of it they use.
    pub(crate) fn read_ahead(&mut self, window: u64) -> Result<u64> {
        let (Self::Times(MergeBy { sources, .. })
        | Self::Numbers(MergeBy { sources, .. })
        | Self::Texts(MergeBy { sources, .. })) = self;
        let files: Vec<_> = sources.iter_mut().filter_map(Source::remote_file).collect();
        let share = window / files.len().max(1) as u64;
        files.into_iter().map(|source| source.read_ahead(share)).sum()
    }

    /// Bytes of decoded rows buffered by the inputs.
    pub(crate) fn held_bytes(&self) -> usize {
        match self {
            Self::Times(merge) => merge.held_bytes(),
            Self::Numbers(merge) => merge.held_bytes(),
            Self::Texts(merge) => merge.held_bytes(),
        }
    }
}

/// A merge by timestamp and a key of type `K`.
#[derive(Debug)]
pub(crate) struct MergeBy<K> {
    sources: Vec<Source>,
    columns: usize,
    table: TableUid,
    cursors: Vec<Cursor>,
    /// A min-heap of cursors, by their first row.
    heads: BinaryHeap<Reverse<(i64, K, usize)>>,
    has_started: bool,
}

// Tables without a composite key pay nothing for the generic key.
const _: () = assert!(size_of::<(i64, (), usize)>() == size_of::<(i64, usize)>());

impl<K: RowKey> MergeBy<K> {
    fn new(sources: Vec<Source>, columns: usize) -> Self {
        Self {
            sources,
            columns,
            table: TableUid(0),
            cursors: Vec::new(),
            heads: BinaryHeap::new(),
            has_started: false,
        }
    }

    fn fill(&mut self, output: &mut BatchBuilder, limit: BatchLimit) -> Result<bool> {
        if !std::mem::replace(&mut self.has_started, true) {
            self.start_remote_files()?;
        }
        while !output.is_full(limit) {
            if self.heads.is_empty() && !self.open_table()? {
                return Ok(false);
            }
            if output.rows() >= (limit.rows / 2).max(1) && self.at_boundary(output) {
                break;
            }
            self.step(output, limit)?;
        }
        Ok(true)
    }

    /// Loads the first rows of the remote files. The tier may have had no room to fetch them all at once, and each would
    /// then wait for its own request.
    fn start_remote_files(&mut self) -> Result<()> {
        let mut files: Vec<_> = self.sources.iter_mut().filter_map(Source::remote_file).collect();
        for start in (0..files.len()).step_by(STARTED_FILES_MAX) {
            for file in files.iter_mut().skip(start).take(2 * STARTED_FILES_MAX) {
                file.request_first_rows()?;
            }
            for file in files.iter_mut().skip(start).take(STARTED_FILES_MAX) {
                file.load_first_rows()?;
            }
        }
        Ok(())
    }

    fn held_bytes(&self) -> usize {
        let held = self.sources.iter().map(|source| match source {
            Source::Mem(_) => 0,
            Source::Chunk(source) => source.held_bytes(),
            Source::File(source) => source.held_bytes(),
        });
        held.sum()
    }

    /// Whether the only cursor has moved to another row set, so that continuing would force a copy.
    fn at_boundary(&self, output: &BatchBuilder) -> bool {
        match self.cursors.as_slice() {
            [cursor] => !output.continues(&cursor.current),
            _ => false,
        }
    }

    /// Emits one range of rows or one merged row.
    fn step(&mut self, output: &mut BatchBuilder, room: BatchLimit) -> Result<()> {
        let Reverse((tick, key, number)) = self.heads.pop().invariant("an open table has rows")?;
        let same = |Reverse((next, other, _)): &Reverse<(i64, K, usize)>| *next == tick && *other == key;
        if self.heads.peek().is_some_and(|next| same(next) && !self.is_alone()) {
            return self.merge_row(tick, &key, number, output);
        }
        let limit = self.heads.peek();
        let room = room.less(output);
        let cursor = self.cursors.get(number).invariant("a head has a cursor")?;
        let mut piece = cursor.current.clone();
        if let Some(Reverse((limit, limit_key, _))) = limit
            && piece.last_tick()? >= *limit
        {
            piece.end = piece.start + K::rows_before(&piece, *limit, limit_key)?;
        }
        piece.end = piece.end.min(piece.start.saturating_add(room.rows));
        piece.end = piece.rows.widths.within(piece.start..piece.end, room.bytes).end;
        output.push(self.table, &piece);
        self.advance(number, piece.len())
    }

    fn is_alone(&self) -> bool {
        self.cursors.len() == 1
    }

    /// Starts the next table. False if there is none.
    fn open_table(&mut self) -> Result<bool> {
        self.cursors.clear();
        loop {
            let mut next: Option<TableUid> = None;
            for source in &mut self.sources {
                if let Some(table) = source.peek()? {
                    next = Some(next.map_or(table, |least| least.min(table)));
                }
            }
            let Some(table) = next else { return Ok(false) };
            self.table = table;
            for (number, source) in self.sources.iter_mut().enumerate() {
                if source.peek()? != Some(table) {
                    continue;
                }
                match source {
                    Source::Mem(source) => {
                        for mut chain in source.take()? {
                            if let Some(current) = chain.pop_front() {
                                self.cursors.push(Cursor { current, feed: CursorInput::Chain(chain) });
                            }
                        }
                    }
                    Source::Chunk(_) | Source::File(_) => {
                        if let Some(current) = source.next_segment(table)? {
                            self.cursors.push(Cursor { current, feed: CursorInput::Source(number) });
                        }
                    }
                }
            }
            if !self.cursors.is_empty() {
                for (number, cursor) in self.cursors.iter().enumerate() {
                    self.heads.push(cursor.head(number)?);
                }
                return Ok(true);
            }
        }
    }

    /// Advances a cursor that was popped from the heap, and pushes it back unless it is exhausted.
    fn advance(&mut self, number: usize, rows: usize) -> Result<()> {
        let cursor = self.cursors.get_mut(number).invariant("a head has a cursor")?;
        cursor.current.start += rows;
        if cursor.current.start >= cursor.current.end {
            let next = match &mut cursor.feed {
                CursorInput::Chain(chain) => chain.pop_front(),
                CursorInput::Source(source) => self
                    .sources
                    .get_mut(*source)
                    .invariant("a cursor has a source")?
                    .next_segment(self.table)?,
            };
            let Some(next) = next else { return Ok(()) };
            cursor.current = next;
        }
        let head = cursor.head(number)?;
        self.heads.push(head);
        Ok(())
    }

    /// Merges the rows of all cursors at `(tick, key)`. Cursor `first` has already been popped.
    fn merge_row(&mut self, tick: i64, key: &K, first: usize, output: &mut BatchBuilder) -> Result<()> {
        let mut numbers = vec![first];
        while let Some(Reverse((next, other, number))) = self.heads.peek()
            && *next == tick
            && other == key
        {
            numbers.push(*number);
            self.heads.pop();
        }
        let mut rows = Vec::with_capacity(numbers.len());
        for number in &numbers {
            let current = &self.cursors.get(*number).invariant("a head has a cursor")?.current;
            rows.push((current.rank, Arc::clone(&current.rows), current.start));
        }
        rows.sort_by_key(|(rank, ..)| Reverse(*rank));
        let newest_first: Vec<(Arc<RowSet>, usize)> =
            rows.into_iter().map(|(_, set, row)| (set, row)).collect();
        match newest_first.first() {
            Some((set, row)) if set.presence.pattern(*row)?.is_none() => {
                let rank = Rank { generation: 0, seq: 0 };
                output.push(self.table, &Segment { rows: Arc::clone(set), start: *row, end: row + 1, rank });
            }
            _ => output.push_merged(self.table, &newest_first, self.columns)?,
        }
        for number in numbers {
            self.advance(number, 1)?;
        }
        Ok(())
    }
}
