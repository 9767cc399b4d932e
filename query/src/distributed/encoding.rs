//! Finds out which nodes encode plans differently, so that a release can update DataFusion during a rolling upgrade.
//!
//! Every call between query engines names its sender's encoding in a header, and so does the response. A worker refuses
//! plans in another encoding. The query then runs again, and reads that node's vgroups with [plain scans](super::plain).

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use compute::source::VnodeSource;
use http::{HeaderMap, HeaderValue, Request, Response};
use model::{DnodeId, Result, VgroupId};
use parking_lot::Mutex;
use tonic::body::Body;
use tower::ServiceExt as _;

use super::{Dnodes, WorkerConnection};

const HEADER: &str = "x-tidemark-plan-encoding";
/// The major version of DataFusion.
pub(super) const PLAN_ENCODING: &str = "55";

pub(super) fn announce(headers: &mut HeaderMap) {
    headers.insert(HEADER, HeaderValue::from_static(PLAN_ENCODING));
}

pub(super) fn is_foreign(headers: &HeaderMap) -> bool {
    headers.get(HEADER).is_some_and(|encoding| encoding.as_bytes() != PLAN_ENCODING.as_bytes())
}

/// The cluster, with connections that note the encoding in each node's last response.
#[derive(Debug)]
pub(super) struct Encodings {
    dnodes: Arc<dyn Dnodes>,
    foreign: Arc<Mutex<BTreeSet<DnodeId>>>,
}

impl Encodings {
    pub(super) fn new(dnodes: Arc<dyn Dnodes>) -> Self {
        Self { dnodes, foreign: Arc::default() }
    }

    pub(super) fn reads_our_plans(&self, dnode: DnodeId) -> bool {
        !self.foreign.lock().contains(&dnode)
    }
}

#[async_trait]
impl Dnodes for Encodings {
    fn id(&self) -> DnodeId {
        self.dnodes.id()
    }

    fn withheld_functions(&self) -> Vec<&'static str> {
        self.dnodes.withheld_functions()
    }

    fn connection(&self, dnode: DnodeId) -> Result<WorkerConnection> {
        let announcing = |mut request: Request<Body>| {
            announce(request.headers_mut());
            request
        };
        let foreign = Arc::clone(&self.foreign);
        let noting = move |response: Response<Body>| {
            if is_foreign(response.headers()) {
                foreign.lock().insert(dnode);
            } else {
                foreign.lock().remove(&dnode);
            }
            response
        };
        let connection = WorkerConnection::new(self.dnodes.connection(dnode)?.map_response(noting));
        Ok(WorkerConnection::new(connection.map_request(announcing)))
    }

    async fn lost(&self, dnode: DnodeId) {
        self.dnodes.lost(dnode).await;
    }

    async fn open(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>> {
        self.dnodes.open(vgroup).await
    }
}

#[cfg(test)]
mod tests {
    use super::PLAN_ENCODING;

    /// Decision 20 says what an update of DataFusion needs.
    #[test]
    fn plans_are_encoded_by_the_datafusion_that_the_header_names() {
        assert_eq!(datafusion::DATAFUSION_VERSION.split('.').next(), Some(PLAN_ENCODING));
    }
}
