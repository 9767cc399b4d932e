//! The messages with which nodes find children by their tags.

use model::tag_index::SeriesDigests;

use crate::message;
use crate::pb::calls as pb;

message!(SeriesDigests = pb::SeriesDigests { name, tags, digests });
