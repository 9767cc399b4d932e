//! The `Backup` service, which `tidemark backup` calls.

use std::sync::Arc;

use engine::Engine;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::backup::{BeginRequest, BeginResponse, Chunk, ReadRequest, backup_server};
use routing::FileRange;
use tonic::{Request, Status};

use crate::call::{Reply, reply, session, with_statuses};
use crate::failover::refuse_if_stopping;

const LISTING_PIECE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct BackupService(pub Arc<Engine>);

#[tonic::async_trait]
impl backup_server::Backup for BackupService {
    type BeginStream = BoxStream<'static, Result<BeginResponse, Status>>;
    type ReadStream = BoxStream<'static, Result<Chunk, Status>>;

    async fn begin(&self, request: Request<BeginRequest>) -> Reply<Self::BeginStream> {
        refuse_if_stopping(&self.0)?;
        let (session, engine) = (session(&self.0, &request)?, Arc::clone(&self.0));
        let allows_missing = request.get_ref().allows_missing;
        let begun = async move {
            let backup = engine.begin_backup(&session, allows_missing).await?;
            let json = backup.listing().encode()?;
            let piece = |bytes: &[u8]| BeginResponse { listing: bytes.to_vec().into(), backup: 0 };
            let mut pieces = Vec::from_iter(json.chunks(LISTING_PIECE_BYTES).map(piece));
            pieces.push(BeginResponse { backup: backup.id(), ..BeginResponse::default() });
            let released = stream::once(async move { Err(engine.hold_backup(backup).await) });
            Ok(with_statuses(stream::iter(pieces).map(Ok).chain(released)))
        };
        reply(begun.await)
    }

    async fn read(&self, request: Request<ReadRequest>) -> Reply<Self::ReadStream> {
        let session = session(&self.0, &request)?;
        let ReadRequest { backup, file, offset, len } = request.into_inner();
        let range = FileRange { file: usize::try_from(file).unwrap_or(usize::MAX), offset, len };
        let chunks = self.0.read_backup(&session, backup, range).await;
        reply(chunks.map(|chunks| with_statuses(chunks.map_ok(|data| Chunk { data }))))
    }
}
