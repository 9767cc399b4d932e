//! Splits runs of ordinary CSV lines without copying their cells one by one.
//!
//! A line is ordinary if it starts a data row that ends on it, has a cell for each column and no doubled quote. The
//! first other line ends the run and is left to [`CsvReader`](super::csv::CsvReader).

use std::ops::Range;

use text::csv::Dialect;

use super::block::Block;
use super::csv_table::CsvLayout;
use super::record::{CELLS_MAX, Kind};
use super::span::Span;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// What [`split_plain`] indexes at once.
const INDEXED_BYTES: usize = 8 << 10;
/// It is tried after this many ordinary lines, so that files with few of them do not pay for its index.
const PLAIN_AFTER_LINES: u64 = 8;
/// Positions that are written without a test whether there are as many.
const POSITIONS_AT_ONCE: usize = 12;

/// Adds the ordinary lines at the start of `bytes` to `block`, and returns their length. The caller appends their text.
pub fn split(layout: &CsvLayout, bytes: &[u8], first_line: u64, block: &mut Block) -> usize {
    let (base, rows) = (block.text.len(), block.rows());
    let next_line = |block: &Block| first_line + (block.rows() - rows) as u64;
    let mut end = split_lines(layout, bytes, base, first_line..first_line + PLAIN_AFTER_LINES, block);
    if next_line(block) < first_line + PLAIN_AFTER_LINES {
        return end;
    }
    if let Some(time_column) = layout.time_column.filter(|_| !layout.dialect.is_padded && !layout.is_influx())
    {
        let mut positions = [0; INDEXED_BYTES + POSITIONS_AT_ONCE];
        while let Some(part) = bytes.split_at(end).1.first_chunk() {
            let separators = index(part, layout.dialect, &mut positions);
            let count = split_plain(layout, time_column, part, separators, base + end, block);
            end += count;
            if count < INDEXED_BYTES / 2 {
                break;
            }
        }
    }
    end + split_lines(layout, bytes.split_at(end).1, base + end, next_line(block)..u64::MAX, block)
}

/// The positions of all separators in `bytes`. It has hardly a branch that depends on them.
#[expect(clippy::cast_possible_truncation, reason = "positions are below INDEXED_BYTES")]
#[inline(never)]
fn index<'a>(
    bytes: &[u8; INDEXED_BYTES],
    dialect: Dialect,
    positions: &'a mut [u16; INDEXED_BYTES + POSITIONS_AT_ONCE],
) -> &'a [u16] {
    let mut count = 0;
    for (number, chunk) in bytes.as_chunks::<64>().0.iter().enumerate() {
        let (mut mask, mut next) = (mask(chunk, dialect), count);
        count += mask.count_ones() as usize;
        while mask != 0 {
            for position in &mut positions[next % INDEXED_BYTES..][..POSITIONS_AT_ONCE] {
                *position = (number * 64) as u16 + (mask | 1 << 63).trailing_zeros() as u16;
                mask &= mask.wrapping_sub(1);
            }
            next += POSITIONS_AT_ONCE;
        }
    }
    positions.get(..count).unwrap_or_default()
}

/// Like [`split_lines`] for lines without quotes or extra cells. They follow the last row of `block` directly.
#[inline(never)]
fn split_plain(
    layout: &CsvLayout,
    time_column: usize,
    bytes: &[u8; INDEXED_BYTES],
    mut separators: &[u16],
    base: usize,
    block: &mut Block,
) -> usize {
    let (delimiter, width) = (layout.dialect.delimiter, layout.width);
    let byte = |at: usize| bytes[at % INDEXED_BYTES];
    let (mut start, mut line) = (0, block.lines.last().copied().unwrap_or_default());
    while let Some((ends @ [inner @ .., last], rest)) = separators.split_at_checked(width) {
        let last = usize::from(*last);
        let (end, rest) = match (byte(last), rest) {
            (b'\n', _) => (last + 1, rest),
            (b'\r', [next, rest @ ..]) if usize::from(*next) == last + 1 && byte(last + 1) == b'\n' => {
                (last + 2, rest)
            }
            _ => break,
        };
        let before_time = time_column.checked_sub(1).and_then(|column| inner.get(column));
        let time = before_time.map_or(start, |at| usize::from(*at) + 1);
        if inner.iter().any(|at| byte(usize::from(*at)) != delimiter)
            || !(byte(time).is_ascii_digit() && byte(time) != delimiter)
            || Some(&byte(start)) == BYTE_ORDER_MARK.first()
        {
            break;
        }
        let mut cell = base + start;
        block.spans.extend(ends.iter().map(move |at| {
            let end = base + usize::from(*at);
            Span::new(std::mem::replace(&mut cell, end + 1), end, Kind::Bare)
        }));
        line += 1;
        block.lines.push(line);
        (start, separators) = (end, rest);
    }
    start
}

/// Splits ordinary lines with the numbers `lines`. `bytes` will be at `base` of the block's text.
fn split_lines(layout: &CsvLayout, bytes: &[u8], base: usize, lines: Range<u64>, block: &mut Block) -> usize {
    let Dialect { delimiter, quote, is_padded } = layout.dialect;
    let is_supported = delimiter != quote && !(is_padded && delimiter == b' ');
    let Some(time_column) = layout.time_column.filter(|_| is_supported) else { return 0 };
    // Some programs end each line with a delimiter. After a time, that matters to the check for a cut-off line.
    let cells_max = if time_column + 1 == layout.width { layout.width } else { CELLS_MAX };
    let is_influx = layout.is_influx();
    let text =
        |span: &Span| bytes.get(span.range().start - base..span.range().end - base).unwrap_or_default();
    let (mut separators, mut start) = (Separators::new(bytes, layout.dialect), 0);
    for line in lines {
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
    use rand::prelude::*;

    use super::super::record::Record;
    use super::*;

    #[test]
    fn plain_lines_are_split_like_all_others() {
        let mut rows = 0;
        for seed in 0..100 {
            let mut random = StdRng::seed_from_u64(seed);
            let (width, end) = (random.random_range(1..5), *["\n", "\r\n"].choose(&mut random).unwrap());
            let cells = *[&["1", "23.5", "4567890123456789"][..], &["1"]].choose(&mut random).unwrap();
            let mut text = String::new();
            while text.len() < 3 * INDEXED_BYTES {
                text += &Vec::from_iter((0..width).map(|_| *cells.choose(&mut random).unwrap())).join(",");
                text += end;
            }
            let odd =
                ["\"", "\r", "\n", ",", "x", "\n\u{feff}", "\r\r\n", ",\"1\"", ",,,,,,,,,,,,,,,,,,,,,,,,,,"];
            text.insert_str(random.random_range(0..text.len()), odd.choose(&mut random).unwrap());
            let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
            let layout =
                CsvLayout::plain(dialect, Record::default(), width, Some(random.random_range(0..width)));
            let [mut all, mut expected] = [(); 2].map(|()| Block { text: "abc".into(), ..Block::default() });
            let bytes = split_lines(&layout, text.as_bytes(), 3, 5..u64::MAX, &mut expected);
            assert_eq!(split(&layout, text.as_bytes(), 5, &mut all), bytes, "seed={seed}");
            let spans =
                |block: &Block| Vec::from_iter(block.spans.iter().map(|span| (span.range(), span.kind)));
            assert!(all.lines == expected.lines && spans(&all) == spans(&expected), "seed={seed}");
            rows += all.rows();
        }
        assert!(rows > 100_000, "{rows}");
    }

    #[test]
    fn takes_ordinary_lines_up_to_the_first_other() {
        let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
        let layout = CsvLayout::plain(dialect, Record::default(), 2, Some(0));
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
