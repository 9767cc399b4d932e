//! Finds the client for a vgroup, and splits batches by vgroup.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures::future::join_all;
use model::{Error, Result, VgroupId};

use crate::vnode_client::VnodeClient;

/// This node's routing table.
pub trait VnodeRouter: fmt::Debug + Send + Sync {
    /// The client for `vgroup`. Does no I/O.
    ///
    /// # Errors
    /// [`model::Code::InvalidVgroup`] if the vgroup does not exist, or the reason why it is known to be offline.
    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>>;
}

impl dyn VnodeRouter {
    /// Calls each vgroup once with its share of `items`, concurrently, and returns the results in the order of `items`.
    /// A vgroup that fails gives its error for each of its items.
    pub async fn scatter<T, R, F>(
        &self,
        items: Vec<(VgroupId, T)>,
        call: impl Fn(Arc<dyn VnodeClient>, Vec<T>) -> F,
    ) -> Vec<Result<R>>
    where
        F: Future<Output = Result<Vec<R>>>,
    {
        let mut order = Vec::with_capacity(items.len());
        let mut batches: BTreeMap<VgroupId, Vec<T>> = BTreeMap::new();
        for (vgroup, item) in items {
            order.push(vgroup);
            batches.entry(vgroup).or_default().push(item);
        }
        let mut calls = Vec::with_capacity(batches.len());
        for (vgroup, batch) in batches {
            let reply = self.route(vgroup).map(|vnode| call(vnode, batch));
            calls.push(async move { (vgroup, async { reply?.await }.await.map(Vec::into_iter)) });
        }
        let mut replies = BTreeMap::from_iter(join_all(calls).await);
        let next = |vgroup| {
            let item = replies.get_mut(&vgroup).and_then(|reply| match reply {
                Ok(items) => items.next().map(Ok),
                Err(error) => Some(Err(error.clone())),
            });
            item.unwrap_or_else(|| {
                Err(Error::internal(format_args!("incomplete batch reply: vgroup={vgroup}")))
            })
        };
        order.into_iter().map(next).collect()
    }
}
