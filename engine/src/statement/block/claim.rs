//! Claims a table's name at the leader of its vgroup, where the changes from all nodes are ordered.

use std::sync::Arc;

use model::Result;
use rand::RngExt as _;
use vnode::{ClaimMode, Fence, TableDdl};

use super::Object;
use crate::engine::Engine;
use crate::session::Session;

pub(super) struct Claim {
    /// Only for statements that change the claimed table. They fail once another client has changed it.
    pub(super) session: Session,
    holder: u64,
}

impl Engine {
    pub(super) async fn claim_table(
        &self,
        session: &Session,
        table: &Object,
        mode: ClaimMode,
    ) -> Result<Claim> {
        let holder = rand::rng().random::<u64>();
        let mut claim = Claim { session: session.clone(), holder };
        claim.session.fence = Some(Fence::of_claim(holder));
        self.send_claim(&claim, table, mode).await?;
        Ok(claim)
    }

    pub(super) async fn release_table(&self, claim: &Claim, table: &Object) {
        // An abandoned claim soon stops refusing others.
        if let Err(error) = self.send_claim(claim, table, ClaimMode::Release).await {
            tracing::debug!(table = %table.name, %error, "a claim was not released");
        }
    }

    async fn send_claim(&self, claim: &Claim, table: &Object, mode: ClaimMode) -> Result<()> {
        let database = Arc::clone(&self.cache.metadata().catalog().database(&table.database)?.info);
        let ddl = TableDdl::Claim { name: table.name.clone(), holder: claim.holder, mode };
        self.define_table(&claim.session, database, &table.name, ddl).await
    }
}
