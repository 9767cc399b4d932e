//! OpenTSDB's telnet format: `[put] metric timestamp value tag=value [tag=value..]`.

use super::line::check_tag_count;
use super::reader::{Reader, malformed, read_lines};
use super::time::opentsdb_ns;
use super::value::large_integer;
use crate::points::chunk::Chunk;
use crate::points::point::{Field, PointError, PointResult};
use crate::value::Scalar;

pub(super) fn read(text: &[u8], from: usize, chunk: &mut Chunk) -> Option<usize> {
    let mut series_text = Vec::new();
    read_lines(text, from, chunk, |reader, chunk| line(reader, chunk, &mut series_text))
}

fn line(reader: &mut Reader<'_>, chunk: &mut Chunk, series_text: &mut Vec<u8>) -> PointResult<()> {
    let metric = match reader.word()? {
        "put" => reader.word()?,
        metric => metric,
    };
    let time_offset = reader.at;
    let time_ns = opentsdb_ns(reader.word()?).map_err(|error| PointError::new(error, time_offset))?;
    let value_offset = reader.at;
    let value = reader.value()?;
    let field = Field::single(large_integer(reader.since(value_offset)?).unwrap_or(value), value_offset);
    if reader.peek() == Some(b',') {
        return Err(malformed("a space is expected after the value", reader.at));
    }
    reader.skip_blanks();
    let (tags_reader, rest) = (*reader, reader.rest());
    let tags_text = memchr::memchr2(b'\n', b'\r', rest).map_or(rest, |end| &rest[..end]);
    reader.at += tags_text.len();
    reader.complete()?;
    series_text.clear();
    for part in [metric.as_bytes(), b" ", tags_text] {
        series_text.extend_from_slice(part);
    }
    let series = match chunk.find_series(series_text) {
        Some(series) => series,
        None => chunk.add_series(series_text, metric, &mut tags(tags_reader)?, reader.line_start)?,
    };
    chunk.add_row(series, &mut [field], time_ns, time_offset)
}

fn tags(mut reader: Reader<'_>) -> PointResult<Vec<Field<'_>>> {
    let mut tags = Vec::new();
    while tags.is_empty() || !reader.at_line_end() {
        let offset = reader.at;
        check_tag_count(&tags, offset)?;
        let tag =
            reader.word()?.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty());
        let (name, value) = tag.ok_or_else(|| malformed("a tag is expected, as name=value", offset))?;
        tags.push(Field { name: name.into(), value: Scalar::nchar(value.into()), offset });
    }
    Ok(tags)
}
