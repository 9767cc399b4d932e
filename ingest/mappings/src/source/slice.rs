//! Turns consecutive messages into rows, with one check of the schema and one job for each table.

use std::ops::Range;

use hashbrown::HashMap;
use ingest::messages::{Binder, ChildRows, Rejections, Row, Series};
use model::source_pack::Messages;

use crate::mapping::{Claims, Envelope, Mapping};

/// A slice takes no further message once its rows and rejected values have this size. Templates can make many rows of a
/// short payload.
const SLICE_BYTES: usize = 4 << 20;
/// An estimate of the memory of a rejected value, without its text.
const REJECTED_BYTES: usize = 512;

/// What a pass over some messages has found, besides their rows.
#[derive(Default)]
pub(super) struct Slice {
    /// The index behind its last message.
    pub end: usize,
    /// In the order of the messages.
    pub links: Vec<Link>,
    pub losses: Vec<Loss>,
    pub claims: Claims,
}

/// Says that a message has rows for a table.
#[derive(Clone, Copy)]
pub(super) struct Link {
    pub message: usize,
    /// Among the tables of the slice.
    pub table: usize,
}

/// A message that has lost values, or that is not empty and gives no row.
pub(super) struct Loss {
    pub message: usize,
    pub has_rows: bool,
    pub rejected: Rejections,
}

impl Slice {
    /// Binds the messages in `range`, or only the first ones. Returns the rows by table, each in the order of the messages.
    /// `earlier_ns` is empty, or has the time at which each message was first received.
    pub fn bind(
        &mut self,
        binder: &mut Binder<'_>,
        mapping: &Mapping,
        messages: &Messages,
        range: Range<usize>,
        client_id: Option<&str>,
        (received_ns, earlier_ns): (i64, &[i64]),
    ) -> Vec<ChildRows> {
        let mut tables = Tables::default();
        self.links.reserve(range.len());
        for index in range {
            self.end = index + 1;
            let Some(message) = messages.get(index) else { continue };
            if let Some(&earlier_ns) = earlier_ns.get(index) {
                binder.backdate(earlier_ns);
            }
            let (mut rejected, links) = (Rejections::default(), self.links.len());
            let records = mapping.parse(message.payload, &mut rejected);
            let envelope = Envelope::of_source(messages, index, message.topic, client_id, received_ns);
            for series in mapping.series(envelope, &records, &mut self.claims, &mut rejected) {
                self.links.extend(tables.add(binder, &series).map(|table| Link { message: index, table }));
            }
            rejected.append(binder.end_message());
            let has_rows = self.links.len() > links;
            // An empty message clears a retained one.
            let is_whole = if has_rows { rejected.is_empty() } else { message.payload.is_empty() };
            if !is_whole {
                tables.bytes +=
                    rejected.entries().iter().map(|(_, it)| REJECTED_BYTES + it.value.len()).sum::<usize>();
                self.losses.push(Loss { message: index, has_rows, rejected });
            }
            if tables.bytes >= SLICE_BYTES {
                break;
            }
        }
        tables.rows
    }
}

#[derive(Default)]
struct Tables {
    rows: Vec<ChildRows>,
    by_name: HashMap<String, usize>,
    /// Of the rows and the rejected values.
    bytes: usize,
}

impl Tables {
    /// Returns the table's index, if the series has rows. Rows with other tags than those before them get a new index.
    fn add(&mut self, binder: &mut Binder<'_>, series: &Series<'_>) -> Option<usize> {
        let table = if let Some(&index) = self.by_name.get(&*series.table) {
            let table = self.rows.get_mut(index)?;
            let before = table.rows.len();
            let Some(with_other_tags) = binder.bind_more(series, table) else {
                self.bytes += table.rows.iter().skip(before).map(Row::bytes).sum::<usize>();
                return (table.rows.len() > before).then_some(index);
            };
            with_other_tags
        } else {
            binder.bind(series)?
        };
        let index = self.rows.len();
        self.bytes += table.bytes();
        self.by_name.insert(table.name.clone(), index);
        self.rows.push(table);
        Some(index)
    }
}
