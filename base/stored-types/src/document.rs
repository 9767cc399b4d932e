//! Maps dashboards and saved queries to `proto/mnode.proto`.

use model::document::{Document, DocumentDraft, DocumentKind};

use crate::pb::mnode as pb;
use crate::{enumeration, message};

enumeration!(DocumentKind = pb::DocumentKind { Dashboard, Query });
message!(Document = pb::Document { id, kind, name, owner, revision, created_ms, updated_ms, body });
message!(DocumentDraft = pb::DocumentDraft { kind, name, body });
