//! Maps the documents and their changes to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{message, oneof};

use crate::state::{DocumentChange, Documents};

message!(Documents = pb::Documents { by_id } or default);
oneof!(DocumentChange = pb::DocumentChange in document_change {
    Create { draft, or_replace, if_not_exists },
    Save { id, revision, draft },
    Delete { id, if_exists },
});
