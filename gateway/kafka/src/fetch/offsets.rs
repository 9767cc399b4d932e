//! ListOffsets, in versions 0 to 7: the first and the next offset of a partition, and the offset for a time.

use std::time::Duration;

use engine::{RowPosition, RowSearch};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use mnode::KafkaPartitionState;
use tokio::time::{Instant, timeout_at};

use super::history::History;
use super::message::offset_of;
use super::source::error_code;
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics;

/// The times that stand for the ends of a partition.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// From version 7, it asks for the first row with the largest time.
const MAX_TIMESTAMP: i64 = -3;
/// Below the request timeout of every client. It asks again for the partitions that took longer.
const TIMEOUT: Duration = Duration::from_secs(4);
const SEARCHES_MAX: usize = 16;

/// The partitions of a topic, each with a time in milliseconds.
type Asked<'a> = (&'a str, Vec<(i32, i64)>);

#[derive(Clone, Copy)]
struct Found {
    time_ms: i64,
    offset: i64,
}

impl Found {
    const NOTHING: Self = Self { time_ms: -1, offset: -1 };

    fn end(number: u64) -> Self {
        Self { time_ms: -1, offset: offset_of(number) }
    }
}

pub(super) fn decode<'a>(version: i16, input: &mut Reader<'a>) -> Decoded<Vec<Asked<'a>>> {
    let _replica = input.i32()?;
    if version >= 2 {
        let _isolation = input.i8()?;
    }
    let partition = |input: &mut Reader<'a>| {
        let index = input.i32()?;
        if version >= 4 {
            let _leader_epoch = input.i32()?;
        }
        let time_ms = input.i64()?;
        if version == 0 {
            let _offsets_max = input.i32()?;
        }
        input.tags()?;
        Ok((index, time_ms))
    };
    input.array(|input| {
        let topic = (input.string()?, input.array(partition)?);
        input.tags()?;
        Ok(topic)
    })
}

pub(super) async fn list(request: &Request, history: &mut History, out: &mut Writer) -> Decoded<()> {
    let (version, deadline) = (request.version, Instant::now() + TIMEOUT);
    let asked = decode(version, &mut request.reader())?;
    if version >= 2 {
        let throttle_ms = 0;
        out.i32(throttle_ms);
    }
    let mut searches = Vec::new();
    for (name, partitions) in &asked {
        for &(index, time_ms) in partitions {
            history.reset(name, index);
            searches.push((*name, index, time_ms));
        }
    }
    let mut answers = stream::iter(0..searches.len())
        .map(|at| find(&request.client, version, searches[at], deadline).boxed())
        .buffered(SEARCHES_MAX);
    out.count(asked.len());
    for (name, partitions) in &asked {
        out.string(name).count(partitions.len());
        for (index, _) in partitions {
            let answer = answers.next().await.unwrap_or(Err(ErrorCode::UnknownServerError));
            write_answer(version, answer, out.i32(*index));
        }
        out.tags();
    }
    out.tags();
    Ok(())
}

fn write_answer(version: i16, answer: Result<Found, ErrorCode>, out: &mut Writer) {
    let (Found { time_ms, offset }, leader_epoch) = (answer.unwrap_or(Found::NOTHING), -1);
    out.error(answer.err().unwrap_or(ErrorCode::None));
    match version {
        0 if offset < 0 => out.count(0),
        0 => out.count(1).i64(offset),
        1..=3 => out.i64(time_ms).i64(offset),
        _ => out.i64(time_ms).i64(offset).i32(leader_epoch).tags(),
    };
}

async fn find(
    client: &Client,
    version: i16,
    (name, index, time_ms): (&str, i32, i64),
    deadline: Instant,
) -> Result<Found, ErrorCode> {
    let is_end = matches!(time_ms, LATEST | EARLIEST);
    let topic = match topics::readable(client, name) {
        Err(_) if index == 0 && topics::is_empty(client, name) => {
            return Ok(if is_end { Found::end(0) } else { Found::NOTHING });
        }
        topic => topic?,
    };
    let partition = topic.partition(index)?;
    let search = match time_ms {
        LATEST => Some(RowSearch::Next),
        EARLIEST => Some(RowSearch::First),
        MAX_TIMESTAMP if version >= 7 => None,
        0.. => Some(RowSearch::Time(time_ms.saturating_mul(1_000_000))),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    match partition.state {
        KafkaPartitionState::Served => {}
        _ if !is_end => return Ok(Found::NOTHING),
        KafkaPartitionState::Ended { next_row } => return Ok(Found::end(next_row)),
        KafkaPartitionState::Lost => return Ok(Found::end(0)),
    }
    if Instant::now() >= deadline {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let (id, vgroup) = (topic.info.id, partition.vgroup);
    let find_row = move |search: RowSearch| client.engine.find_row(&client.session, id, vgroup, search);
    let position = match search {
        Some(search) => find_row(search),
        None => find_newest(&find_row).boxed(),
    };
    let position = timeout_at(deadline, position).await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    let position = position.map_err(|error| error_code(&error))?;
    Ok(match position.received_ns {
        _ if is_end => Found::end(position.number),
        Some(time_ns) => Found { time_ms: time_ns.div_euclid(1_000_000), offset: offset_of(position.number) },
        None => Found::NOTHING,
    })
}

/// The first row that was received in the same millisecond as the last one.
async fn find_newest<'a>(
    find_row: &(dyn Fn(RowSearch) -> BoxFuture<'a, model::Result<RowPosition>> + Sync),
) -> model::Result<RowPosition> {
    let mut last = find_row(RowSearch::First).await?;
    // No row has this number or a higher one. The last row is just before it, unless the numbers have jumped since.
    let mut end = last.bounds.next;
    let mut probe = end.saturating_sub(1);
    while last.received_ns.is_some() && last.number + 1 < end {
        let found = find_row(RowSearch::Number(probe)).await?;
        if found.received_ns.is_some() {
            last = found;
        } else {
            end = probe;
        }
        probe = (last.number + 1).midpoint(end);
    }
    match last.received_ns {
        Some(time_ns) => find_row(RowSearch::Time(time_ns - time_ns.rem_euclid(1_000_000))).await,
        None => Ok(last),
    }
}

#[cfg(test)]
mod tests {
    use engine::RowBounds;
    use model::Version;

    use super::*;

    /// `rows` are numbers with their receive times.
    fn newest(rows: &[(u64, i64)], next: u64) -> Option<u64> {
        let find_row = |search: RowSearch| {
            let found = rows.iter().find(|(number, time_ns)| match search {
                RowSearch::Number(from) => *number >= from,
                RowSearch::Time(from) => *time_ns >= from,
                _ => true,
            });
            let position = RowPosition {
                number: found.map_or(next, |row| row.0),
                version: Version(1),
                received_ns: found.map(|row| row.1),
                is_trimmed: false,
                bounds: RowBounds { first: rows.first().map_or(next, |row| row.0), next },
            };
            std::future::ready(Ok::<_, model::Error>(position)).boxed()
        };
        let found = find_newest(&find_row).now_or_never().unwrap().unwrap();
        found.received_ns.map(|_| found.number)
    }

    #[test]
    fn largest_timestamp_is_found_also_before_a_jump() {
        let rows = [(3, 1_000_000), (4, 2_000_000), (90, 5_000_001), (91, 5_000_002)];
        for next in [92, 93, 1 << 33] {
            assert_eq!(newest(&rows, next), Some(90));
            assert_eq!(newest(&rows[..2], next), Some(4));
            assert_eq!(newest(&rows[..1], next), Some(3));
            assert_eq!(newest(&[], next), None);
        }
    }
}
