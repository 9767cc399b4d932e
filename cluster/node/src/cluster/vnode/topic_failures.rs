//! [`TopicSource::failures`], which postcard skips. They follow the reply.

use bytes::Bytes;
use model::Result;
use query::topic::Failures;
use routing::TopicSource;

use crate::cluster::wire::{decode_with_trailer, encode};

pub(super) fn encode_sources(sources: &[TopicSource]) -> Result<Bytes> {
    let failures = Vec::from_iter(sources.iter().map(|it| &it.failures));
    if failures.iter().all(|it| it.count() == 0) { encode(&sources) } else { encode(&(sources, failures)) }
}

pub(super) fn decode_sources(reply: &[u8]) -> Result<Vec<TopicSource>> {
    let (mut sources, failures): (Vec<TopicSource>, Vec<Failures>) = decode_with_trailer(reply)?;
    for (source, failures) in sources.iter_mut().zip(failures) {
        source.failures = failures;
    }
    Ok(sources)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::wire::decode;

    #[test]
    fn failures_follow_the_reply_of_the_previous_release() {
        let mut sources: Vec<TopicSource> = decode(&[2, 1, 0, 0, 1, 0, 0]).unwrap();
        let plain = encode(&sources).unwrap();
        assert_eq!(encode_sources(&sources).unwrap(), plain);
        assert_eq!(decode_sources(&plain).unwrap()[1].failures, Failures::default());
        sources[1].failures = Failures { in_columns: 1, in_filter: 2, example: "e".to_owned() };
        let reply = encode_sources(&sources).unwrap();
        assert!(reply.starts_with(&plain));
        assert_eq!(decode_sources(&reply).unwrap()[1].failures, sources[1].failures);
    }
}
