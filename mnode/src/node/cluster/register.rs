//! Dnodes announce themselves.

use futures::future::BoxFuture;
use model::{Code, DnodeId, Error, Result};

use crate::node::{Inner, Mnode};
use crate::state::{ClusterCommand, Dnode, unknown_dnode};

const DEFAULT_PORT: u16 = 6030;
const ENDPOINT_BYTES_MAX: usize = 261;

impl Mnode {
    /// Makes this node dnode 1 of a new cluster. Does nothing if it is part of a cluster already.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] for a malformed endpoint, and errors of the log.
    #[inline(never)]
    pub fn init_cluster<'a>(&'a self, cluster_id: u64, endpoint: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if self.inner.read(|state| state.cluster_id().is_some()) {
                return Ok(());
            }
            self.inner
                .submit_cluster(ClusterCommand::Init { id: cluster_id, endpoint: normalize(endpoint)? })
                .await
        })
    }

    /// Registers a joining node, or the current address of the dnode `known`. A node without an id at a registered
    /// address has lost its directory, and gets the id of that address.
    ///
    /// `known` takes the address from any other dnode, so the caller checks that none is running there.
    ///
    /// # Errors
    /// [`Code::NotLeader`], and [`Code::DnodeNotExist`] if `known` was dropped. A node without an id gets
    /// [`Code::Conflict`] during FINALIZE UPGRADE.
    #[inline(never)]
    pub fn register_dnode<'a>(
        &'a self,
        known: Option<DnodeId>,
        endpoint: &'a str,
    ) -> BoxFuture<'a, Result<DnodeId>> {
        Box::pin(async move {
            self.inner.read_barrier().await?;
            let _joining = known.is_none().then(|| self.inner.begin_join()).transpose()?;
            self.inner.register(known, endpoint).await
        })
    }
}

impl Inner {
    pub(super) async fn register(&self, known: Option<DnodeId>, endpoint: &str) -> Result<DnodeId> {
        let endpoint = normalize(endpoint)?;
        let holder = || self.read(|state| state.dnode_at(&endpoint).map(|dnode| dnode.id));
        if let Some(id) = holder().filter(|id| known.is_none_or(|known| known == *id)) {
            return Ok(id);
        }
        let _one_at_a_time = self.registering.lock().await;
        if let Some((id, former)) = known.zip(holder())
            && id != former
            && self.read(|state| state.dnode(id).is_ok())
        {
            let endpoint = Dnode::no_address(former);
            self.submit_cluster(ClusterCommand::Register { known: Some(former), endpoint }).await?;
            tracing::warn!(dnode = %former, taken_by = %id, "another dnode has taken the address of a dnode");
        }
        self.submit_cluster(ClusterCommand::Register { known, endpoint: endpoint.clone() }).await?;
        let id = holder().ok_or_else(|| unknown_dnode(&endpoint))?;
        tracing::info!(dnode = %id, endpoint, "dnode registered");
        Ok(id)
    }
}

/// `host:port`, with the default port where none is given.
pub(super) fn normalize(endpoint: &str) -> Result<String> {
    let (host, port) = match endpoint.rsplit_once(':') {
        Some((host, port)) if !endpoint.ends_with(']') => (host, port.parse().ok().filter(|port| *port != 0)),
        _ => (endpoint, Some(DEFAULT_PORT)),
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b)),
    };
    match port {
        Some(port) if is_host && endpoint.len() <= ENDPOINT_BYTES_MAX => Ok(format!("{host}:{port}")),
        _ => Err(Error::with(Code::InvalidParameters, format_args!("dnode endpoint '{endpoint}'"))
            .hint("write host:port, with an IPv6 address in brackets")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_get_the_default_port_or_are_rejected() {
        for (given, expected) in
            [("a.b", "a.b:6030"), ("a:7", "a:7"), ("[::1]", "[::1]:6030"), ("[::1]:7", "[::1]:7")]
        {
            assert_eq!(normalize(given).unwrap(), expected);
        }
        for invalid in ["", ":7", "a:", "a:0", "a:65536", "::1", "a/b:7", "a b", &"a".repeat(300)] {
            assert_eq!(normalize(invalid).unwrap_err().code(), Code::InvalidParameters, "{invalid}");
        }
    }
}
