//! UNSUPPORTED_VERSION for the requests that are not served.

use crate::api::Api;
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;

const CODE: ErrorCode = ErrorCode::UnsupportedVersion;

/// Refuses `group.protocol=consumer`. ApiVersions lists the request, because librdkafka would otherwise wait silently.
pub(crate) fn refuse_consumer_protocol(out: &mut Writer) {
    out.i32(0).error(CODE).string("set group.protocol=classic");
    out.nullable_string(None).i32(0).i32(0).i8(-1).tags(); // no member, epoch, interval or assignment
}

/// Refuses a request that ApiVersions does not list, and returns whether the response has the layout that the client expects.
/// Otherwise it is the bare code, which is too short to be read as a success.
pub(crate) fn refuse(api: Option<Api>, version: i16, body: &[u8], out: &mut Writer) -> Decoded<bool> {
    let input = &mut Reader::new(body);
    match (api, version) {
        (Some(Api::Fetch), 0..=3) => {
            input.take(if version == 3 { 16 } else { 12 })?; // replica, wait and sizes
            if version >= 1 {
                out.i32(0); // throttle_time_ms
            }
            each_partition(
                input,
                out,
                |input| input.take(12).map(drop),
                |out| out.error(CODE).i64(-1).bytes(&[]),
            )?;
        }
        (Some(Api::OffsetCommit), 0) => {
            input.string()?; // group
            let skip = |input: &mut Reader<'_>| input.i64().and(input.nullable_string().map(drop));
            each_partition(input, out, skip, |out| out.error(CODE))?;
        }
        (Some(Api::OffsetFetch), 0) => {
            input.string()?; // group
            each_partition(input, out, |_| Ok(()), |out| out.i64(-1).string("").error(CODE))?;
        }
        _ => {
            out.error(CODE);
            return Ok(false);
        }
    }
    Ok(true)
}

/// Repeats the topics and partitions of the request. `skip` and `answer` handle what follows a partition's index.
fn each_partition(
    input: &mut Reader<'_>,
    out: &mut Writer,
    skip: impl Fn(&mut Reader<'_>) -> Decoded<()>,
    answer: fn(&mut Writer) -> &mut Writer,
) -> Decoded<()> {
    let topics = input.array(|input| {
        let name = input.string()?;
        Ok((name, input.array(|input| input.i32().and_then(|index| skip(input).map(|()| index)))?))
    })?;
    out.array(topics, |out, (name, partitions)| {
        out.string(name).array(partitions, |out, index| {
            answer(out.i32(index));
        });
    });
    Ok(())
}
