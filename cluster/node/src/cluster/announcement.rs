//! How nodes tell each other their release.
//!
//! A caller sends a header, and a callee sets fields of its response. Nothing is remembered, because a node can go back to
//! the previous release at any time until the upgrade is finalized.

use model::{ClusterLevel, Code, Error, Release, Result};
use proto::peer::Response;
use tonic::codegen::http::HeaderMap;
use tonic::metadata::MetadataMap;

/// The newest level that the caller supports.
const HEADER: &str = "x-tidemark-level";

pub(super) fn add_to_request(headers: &mut HeaderMap, supported: u32) {
    headers.insert(HEADER, supported.into());
}

/// Refuses a caller that is too old for `level`. The version in its claim does not decide this: a node signs with its
/// release's previous level until it has applied the record that raises the level.
pub(super) fn check_caller(metadata: &MetadataMap, level: ClusterLevel) -> Result<()> {
    let announced = metadata.get(HEADER).and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    let supported = announced.unwrap_or_else(|| Release::default().level);
    if supported >= level.number() {
        return Ok(());
    }
    let text =
        format!("the cluster has level {level}, and this node's release supports only level {supported}");
    let hint = format!("the cluster was upgraded; run release {} on this node", Release::current().name);
    Err(Error::text(Code::ClusterMismatch, text).hint(hint))
}

pub(super) fn add_to_response(response: Response) -> Response {
    let Release { name, level } = Release::current();
    Response { release: name, supported_level: level, ..response }
}

pub(super) fn of_response(response: Response) -> Release {
    Release::announced(response.release, response.supported_level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_must_support_the_level() {
        let admitted = |headers: HeaderMap| {
            let metadata = MetadataMap::from_headers(headers);
            [ClusterLevel::PREVIOUS, ClusterLevel::NEWEST].map(|level| check_caller(&metadata, level).is_ok())
        };
        let (mut previous, mut current) = (HeaderMap::new(), HeaderMap::new());
        add_to_request(&mut previous, ClusterLevel::PREVIOUS.number());
        add_to_request(&mut current, ClusterLevel::NEWEST.number());
        assert_eq!(
            [HeaderMap::new(), previous, current].map(admitted),
            [[false; 2], [true, false], [true; 2]]
        );
        let error = check_caller(&MetadataMap::new(), ClusterLevel::PREVIOUS).unwrap_err();
        assert_eq!(error.code(), Code::ClusterMismatch);
        assert!(error.message().ends_with("supports only level 10"), "{error}");
    }

    #[test]
    fn a_response_tells_the_release() {
        assert_eq!(of_response(add_to_response(Response::default())), Release::current());
        assert_eq!(of_response(Response::default()), Release::default());
    }
}
