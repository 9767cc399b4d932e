//! Rewrites NEM12, the meter data format of the Australian market operator AEMO, as CSV with one reading on each line.
//!
//! A record 200 names a channel. Each record 300 has the readings of a day, and records 400 give parts of it their quality.

use encoding_rs::Encoding;
use model::Result;

use super::lines::Lines;
use super::source::{Conversion, Source};
use crate::message::bad_line;
use crate::parse::calendar;

/// The name of the format in notes.
pub const FORMAT: &str = "NEM12 meter data";
/// The columns that identify a channel.
pub const TAGS: [&str; 2] = ["nmi", "suffix"];
/// The market's clock never changes.
pub const MARKET_OFFSET: &str = "+10:00";

const MINUTES_PER_DAY: usize = 1_440;

struct Channel {
    /// The cells `nmi`, `suffix` and `unit`.
    cells: String,
    minutes: usize,
}

#[derive(Default)]
struct Day {
    date: String,
    values: Vec<String>,
    qualities: Vec<String>,
}

/// Portals may leave out the record 100.
pub fn has_magic(head: &[u8]) -> bool {
    let head = head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head);
    let second = head.split(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    head.starts_with(b"100,NEM12")
        || (head.starts_with(b"200,") && second.starts_with(b"300,20") && second.get(12) == Some(&b','))
}

/// Each reading gets the start of its interval, followed by `offset`.
pub fn to_csv(source: &Source, encoding: &'static Encoding, offset: &str) -> Result<Source> {
    let (mut lines, mut out) = (Lines::open(source, encoding), source.convert()?);
    out.write(b"ts,nmi,suffix,unit,value,quality\n")?;
    let (mut channel, mut day) = (None::<Channel>, Day::default());
    while lines.advance()? {
        let text = lines.text().replace(['"', '\u{feff}'], "");
        let cells: Vec<&str> = text.split(',').map(str::trim).collect();
        if cells.first() != Some(&"400") {
            std::mem::take(&mut day).write(channel.as_ref(), offset, &mut out)?;
        }
        let is_valid = match cells.as_slice() {
            ["200", rest @ ..] => {
                channel = Channel::parse(rest);
                channel.is_some()
            }
            ["300", rest @ ..] => {
                day = channel.as_ref().and_then(|channel| Day::parse(rest, channel)).unwrap_or_default();
                !day.values.is_empty()
            }
            ["400", rest @ ..] => day.set_quality(rest).is_some(),
            ["100" | "500" | "900", ..] => true,
            other => other.iter().all(|cell| cell.is_empty()),
        };
        if !is_valid {
            return Err(bad_line(source.name(), lines.number(), "is not a valid NEM12 record")
                .hint("download the file again, or correct the line"));
        }
    }
    day.write(channel.as_ref(), offset, &mut out)?;
    out.finish(FORMAT.to_owned())
}

impl Channel {
    fn parse(cells: &[&str]) -> Option<Self> {
        let [nmi, _, _, suffix, _, _, unit, minutes, ..] = cells else { return None };
        let minutes =
            minutes.parse::<usize>().ok().filter(|minutes| MINUTES_PER_DAY.is_multiple_of(*minutes))?;
        Some(Self { cells: format!("{nmi},{suffix},{unit}"), minutes })
    }
}

impl Day {
    fn parse(cells: &[&str], channel: &Channel) -> Option<Self> {
        let (date, rest) = cells.split_first()?;
        let (values, rest) = rest.split_at_checked(MINUTES_PER_DAY / channel.minutes)?;
        // Only a line with the right number of readings has its first letter here.
        let is_word = |cell: &str| cell.starts_with(char::is_alphabetic);
        let quality = rest.first().filter(|cell| is_word(cell))?;
        if date.len() != 8 || calendar::compact(date).is_none() || values.iter().any(|cell| is_word(cell)) {
            return None;
        }
        Some(Self {
            date: format!("{}-{}-{}", date.get(..4)?, date.get(4..6)?, date.get(6..)?),
            values: values.iter().map(|value| (*value).to_owned()).collect(),
            qualities: vec![(*quality).to_owned(); values.len()],
        })
    }

    /// The intervals are counted from 1.
    fn set_quality(&mut self, cells: &[&str]) -> Option<()> {
        let [first, last, quality, ..] = cells else { return None };
        let range = first.parse::<usize>().ok()?.checked_sub(1)?..last.parse::<usize>().ok()?;
        self.qualities.get_mut(range)?.fill((*quality).to_owned());
        Some(())
    }

    fn write(&self, channel: Option<&Channel>, offset: &str, out: &mut Conversion) -> Result<()> {
        let Some(Channel { cells, minutes }) = channel else { return Ok(()) };
        for (interval, (value, quality)) in self.values.iter().zip(&self.qualities).enumerate() {
            let start = interval * *minutes;
            let (date, hour, minute) = (&self.date, start / 60, start % 60);
            out.write(
                format!("{date}T{hour:02}:{minute:02}:00{offset},{cells},{value},{quality}\n").as_bytes(),
            )?;
        }
        Ok(())
    }
}
