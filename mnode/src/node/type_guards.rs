//! The first phase of a change of types that depends on the stored values.
//!
//! A vnode cannot take a change back, so none gets it until all have checked their rows and refuse writes that would not fit.
//! A vnode that has done so cannot fail the check again. A refusal therefore proves that no vnode has the change.

use std::sync::Arc;

use model::cold::ColdSort as _;
use model::{Code, DatabaseId, Error, TypeCheck, VgroupId};

use super::jobs::on_each;
use super::{Inner, Mnode};

impl Inner {
    /// Gives each vnode the guards, and returns the failures. A refusal comes first.
    pub(super) async fn guard_types(
        &self,
        vgroups: Vec<VgroupId>,
        checks: Vec<TypeCheck>,
    ) -> Vec<(VgroupId, Error)> {
        let checks: Arc<[TypeCheck]> = checks.into();
        let mut failures = on_each(vgroups, |vgroup| {
            let (vnodes, checks) = (Arc::clone(&self.vnodes), Arc::clone(&checks));
            async move { vnodes.guard_types(vgroup, &checks).await }
        })
        .await;
        failures.cold_sort_by_key(|(_, error)| !is_refusal(error));
        failures
    }
}

/// Whether a vnode's rows forbid the change, which must then be taken back.
pub(super) fn is_refusal(error: &Error) -> bool {
    error.code() == Code::LossyTypeChange
}

impl Mnode {
    /// Whether a statement is under way for which the vnodes of a database may hold guards.
    #[must_use]
    pub fn is_guarding_types(&self, database: DatabaseId) -> bool {
        self.inner.read(|state| {
            state.intents().any(|intent| intent.database == database && !state.type_checks(intent).is_empty())
        })
    }
}
