//! Recognizes resent writes that are still in flight. The applied state has the ids of the others.

use model::{Code, Error, VgroupId};

use crate::record::WriteId;

/// For each producer, the last write that was accepted since nothing was in flight.
#[derive(Debug, Default)]
pub(super) struct IdsInFlight(Vec<WriteId>);

impl IdsInFlight {
    pub(super) fn add(&mut self, id: WriteId) {
        self.0.retain(|last| last.producer != id.producer);
        self.0.push(id);
    }

    /// Whether this write, or a later one of its producer, may be in flight.
    pub(super) fn covers(&self, id: WriteId) -> bool {
        self.0.iter().any(|last| last.producer == id.producer && last.sequence >= id.sequence)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

/// The error for a write whose first attempt failed while a later write succeeded. Applying it now could overwrite the
/// newer rows. A client may retry this code, and the write queue does not.
pub(super) fn skipped(vgroup: VgroupId) -> Error {
    Error::text(Code::Overloaded, format!("write was not applied, but later writes were: vgroup={vgroup}"))
        .hint("send it again")
}

/// The error for a write that is older than the remembered ids.
pub(super) fn forgotten(vgroup: VgroupId) -> Error {
    Error::text(Code::OutcomeUnknown, format!("resent write is too old to be recognized: vgroup={vgroup}"))
}
