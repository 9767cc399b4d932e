//! Splits runs of ordinary CSV lines without copying their cells one by one.
//!
//! A line is ordinary if it starts a data row that ends on it, has a cell for each column and no doubled quote. The
//! first other line ends the run and is left to [`CsvReader`](super::csv::CsvReader).

use super::block::{Block, Span};
use super::csv::Dialect;
use super::csv_table::CsvLayout;
use super::record::{CELLS_MAX, Kind};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Adds the ordinary lines at the start of `bytes` to `block`, and returns their length. The caller appends their text.
pub fn split(layout: &CsvLayout, bytes: &[u8], first_line: u64, block: &mut Block) -> usize {
    let Dialect { delimiter, quote, is_padded } = layout.dialect;
    let is_supported = delimiter != quote && !(is_padded && delimiter == b' ');
    let Some(time_column) = layout.time_column.filter(|_| is_supported) else { return 0 };
    // Some programs end each line with a delimiter. After a time, that matters to the check for a cut-off line.
    let cells_max = if time_column + 1 == layout.width { layout.width } else { CELLS_MAX };
    let (base, is_influx) = (block.text.len(), layout.is_influx());
    let text =
        |span: &Span| bytes.get(span.range().start - base..span.range().end - base).unwrap_or_default();
    let (mut separators, mut start) = (Separators::new(bytes, layout.dialect), 0);
    for line in first_line.. {
        let first = block.spans.len();
        let end = match is_padded {
            true => split_line::<true>(&mut separators, start, base, &mut block.spans),
            false => split_line::<false>(&mut separators, start, base, &mut block.spans),
        };
        let cells = block.spans.get(first..).unwrap_or_default();
        let is_ordinary = (layout.width..=cells_max).contains(&cells.len())
            && cells.iter().skip(layout.width).all(|span| span.start == span.end)
            && cells.get(time_column).and_then(|time| text(time).first()).is_some_and(u8::is_ascii_digit)
            && !(is_influx && cells.get(1).is_some_and(|span| text(span) == b"result"))
            && !bytes.get(start..).is_some_and(|line| line.starts_with(BYTE_ORDER_MARK));
        let Some(end) = end.filter(|_| is_ordinary) else {
            block.spans.truncate(first);
            break;
        };
        block.spans.truncate(first + layout.width);
        block.lines.push(line);
        start = end;
    }
    start
}

/// Appends the cells of the line at `start`, moved by `base`. Returns where the next line starts.
#[inline(always)]
fn split_line<const IS_PADDED: bool>(
    separators: &mut Separators<'_>,
    mut start: usize,
    base: usize,
    spans: &mut Vec<Span>,
) -> Option<usize> {
    let (bytes, Dialect { delimiter, quote, .. }) = (separators.bytes, separators.dialect);
    let is_blank =
        |at: usize| bytes.get(at).is_some_and(|byte| matches!(byte, b' ' | b'\t') && *byte != delimiter);
    loop {
        let (mut at, mut byte) = separators.next()?;
        while IS_PADDED && is_blank(start) {
            start += 1;
        }
        let span = if byte == quote && at == start {
            let close = loop {
                match separators.next()? {
                    (close, byte) if byte == quote => break close,
                    (_, byte) if byte == delimiter => {}
                    _ => return None,
                }
            };
            (at, byte) = separators.next().filter(|(at, byte)| *at == close + 1 && *byte != quote)?;
            Span::new(base + start + 1, base + close, Kind::Quoted)
        } else {
            while byte == quote {
                (at, byte) = separators.next()?;
            }
            let mut end = at;
            while IS_PADDED && end > start && is_blank(end - 1) {
                end -= 1;
            }
            Span::new(base + start, base + end, Kind::Bare)
        };
        spans.push(span);
        start = at + 1;
        if byte != delimiter {
            let is_crlf = byte == b'\r' && *bytes.get(start)? == b'\n';
            return if is_crlf { separators.next().map(|_| start + 1) } else { Some(start) };
        }
    }
}

/// Finds delimiters, quotes and line ends, 64 bytes at a time.
struct Separators<'a> {
    bytes: &'a [u8],
    dialect: Dialect,
    /// A bit for each separator in the 64 bytes from `base` that was not returned yet.
    mask: u64,
    base: usize,
}

impl<'a> Separators<'a> {
    fn new(bytes: &'a [u8], dialect: Dialect) -> Self {
        Self { bytes, dialect, mask: mask(bytes, dialect), base: 0 }
    }

    /// The position and the byte of the next separator.
    #[inline(always)]
    fn next(&mut self) -> Option<(usize, u8)> {
        while self.mask == 0 {
            self.base += 64;
            self.mask = mask(self.bytes.get(self.base..)?, self.dialect);
        }
        let at = self.base + self.mask.trailing_zeros() as usize;
        self.mask &= self.mask - 1;
        Some((at, *self.bytes.get(at)?))
    }
}

/// A bit for each separator in the first 64 bytes.
#[inline(always)]
fn mask(bytes: &[u8], Dialect { delimiter, quote, .. }: Dialect) -> u64 {
    let is_separator = |byte: u8| (byte == delimiter) | (byte == quote) | (byte == b'\n') | (byte == b'\r');
    let Some(bytes) = bytes.first_chunk::<64>() else {
        return bytes.iter().rfold(0, |mask, byte| mask << 1 | u64::from(is_separator(*byte)));
    };
    // The compiler vectorizes this loop. The multiplication then gathers the lowest bits of eight bytes.
    let mut flags = [0_u8; 64];
    for (flag, byte) in flags.iter_mut().zip(bytes) {
        *flag = u8::from(is_separator(*byte));
    }
    let words = std::hint::black_box(&flags).as_chunks::<8>().0.iter();
    words.rfold(0, |mask, word| {
        mask << 8 | u64::from_le_bytes(*word).wrapping_mul(0x0102_0408_1020_4080) >> 56
    })
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use super::*;

    #[test]
    fn takes_ordinary_lines_up_to_the_first_other() {
        let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
        let (first, unit_lines) = (Record::default(), Vec::new());
        let layout =
            CsvLayout { dialect, first, has_header: true, unit_lines, width: 2, time_column: Some(0) };
        let ordinary = "1,a\n2,\"b,c\"\r\n3,,\r4,5\" pipe\n".repeat(9);
        for other in ["5,\"a\"\"b\"\n", "5,\"a\nb\"\n", "5\n", "5,a,b\n", "# a,b\n", "\n", "5,a", "5,a\r"] {
            let mut block = Block::default();
            block.clear(2);
            let bytes = split(&layout, format!("{ordinary}{other}").as_bytes(), 2, &mut block);
            assert_eq!((bytes, block.rows(), block.line(35)), (ordinary.len(), 36, 37), "{other:?}");
            block.text.push_str(&ordinary);
            let cells: Vec<_> = block.column(1, 32..36).map(|(_, cell)| cell.cell().text).collect();
            assert_eq!(cells, ["a", "b,c", "", "5\" pipe"]);
        }
    }
}
