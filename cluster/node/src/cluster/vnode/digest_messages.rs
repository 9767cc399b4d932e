//! The messages of the call that finds children by the digests of their tags.

use model::TableUid;
use model::tag_index::SeriesDigests;
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, message};

/// A [`model::tag_index::DigestRequest`].
#[derive(Debug)]
pub(super) struct DigestCall {
    pub stable: TableUid,
    pub digests: Vec<u64>,
    pub includes_generated: bool,
    pub new_series: Vec<SeriesDigests>,
}

#[derive(Debug)]
pub(super) struct DigestReply {
    pub names: Vec<String>,
}

message!(DigestCall = pb::DigestRequest { stable, digests, includes_generated, new_series });
message!(DigestReply = pb::DigestReply { names });

impl HasMessage for DigestCall {
    type Message = pb::DigestRequest;
}

impl HasMessage for DigestReply {
    type Message = pb::DigestReply;
}
