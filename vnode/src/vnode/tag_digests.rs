//! The method of a [`Vnode`] that finds children by their tags.

use futures::future::BoxFuture;
use model::series::is_generated_name;
use model::tag_digest::{digest, is_server_tag};
use model::tag_index::{DigestRequest, TableDigests};
use model::{Result, TableKind, TableUid};

use super::Vnode;
use crate::state::{DigestScope, DigestSearch, VnodeState};

impl Vnode {
    /// The names of the children that `request` asks for, and at most a few for each digest or series.
    ///
    /// # Errors
    /// An internal error, once a known table could not be read.
    #[inline(never)]
    pub fn children_by_digest<'a>(
        &'a self,
        request: &'a DigestRequest,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            loop {
                let found = names(&self.replica.state.read(), request);
                match found {
                    Some(names) => return self.complete(names),
                    None => tokio::task::yield_now().await,
                }
            }
        })
    }
}

/// `None` while the index is catching up.
fn names(state: &VnodeState, request: &DigestRequest) -> Option<Vec<String>> {
    let Some(stable) = state.stables.get(request.stable) else { return Some(Vec::new()) };
    let (tables, tags) = (&state.tables, &stable.schema.tags);
    let digest_of = |uid: TableUid, includes_generated: bool| {
        if !includes_generated && is_generated_name(tables.name(uid)?) {
            return None;
        }
        match &state.table_info(&*tables.get(uid)?).kind {
            TableKind::Child { tags: values, .. } => Some(digest(tags.iter().zip(values.iter()))),
            TableKind::Normal { .. } => None,
        }
    };
    let table_of = |uid: TableUid| {
        let name = tables.name(uid).filter(|name| !is_generated_name(name))?;
        match &state.table_info(&*tables.get(uid)?).kind {
            TableKind::Child { tags: values, .. } => TableDigests::new(name, tags, values),
            TableKind::Normal { .. } => None,
        }
    };
    let search = DigestSearch {
        digests: &request.digests,
        digest_of: &digest_of,
        new_series: &request.new_series,
        table_of: &table_of,
    };
    let counted = tags.iter().filter(|tag| !is_server_tag(&tag.name)).map(|tag| tag.id).collect();
    let scope = DigestScope { tags: counted, includes_generated: request.includes_generated };
    let uids = tables.with_digests(request.stable, &search, scope)?;
    Some(uids.into_iter().filter_map(|uid| tables.name(uid)).map(str::to_owned).collect())
}
