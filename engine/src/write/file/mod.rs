//! `INSERT .. FILE` from a file on the server. TDengine's connectors expect this: their gateway opens the file.

mod source;

use std::path::Path;

use futures::future::BoxFuture;
use model::{Error, Result};
use query::insert::file::{Block, InsertFile};

use self::source::Source;
use super::written::Written;
use crate::engine::Engine;
use crate::load::LoadKeys;
use crate::session::{Session, StatementContext};

impl Engine {
    /// Writes the blocks in order. Chunks that were written before an error stay.
    pub(super) fn insert_files<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        dir: &'a Path,
        insert: &'a InsertFile<'_>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            // A wrong path writes nothing.
            for path in insert.blocks.iter().filter_map(|block| block.path.as_deref()) {
                open(dir, path).await?;
            }
            let (mut written, mut keys) = (Written::default(), LoadKeys::default());
            for block in &insert.blocks {
                if let Err(error) = self.insert_block(session, cx, dir, block, &mut written, &mut keys).await
                {
                    return Err(match written.rows {
                        0 => error,
                        rows => error
                            .after_partial_write()
                            .about(format_args!("({rows} rows were written before the error)")),
                    });
                }
            }
            Ok(written)
        })
    }

    async fn insert_block(
        &self,
        session: &Session,
        cx: &StatementContext,
        dir: &Path,
        block: &Block<'_>,
        written: &mut Written,
        keys: &mut LoadKeys,
    ) -> Result<()> {
        let Some(path) = &block.path else {
            *written += self
                .insert_values(session, cx, &block.statement(), Some(keys))
                .await
                .map_err(|error| block.locate(error))?;
            return Ok(());
        };
        let mut source = open(dir, path).await?;
        loop {
            let read = tokio::task::spawn_blocking(move || (source.next_rows(), source));
            let (rows, rest) = read.await.map_err(Error::internal)?;
            source = rest;
            let Some(rows) = rows? else { return Ok(()) };
            let mut statements = block.statements(&rows);
            while let Some(sql) = statements.next_statement() {
                match self.insert_values(session, cx, &sql, Some(&mut *keys)).await {
                    Ok(part) => *written += part,
                    Err(error) => statements.failed(error)?,
                }
            }
        }
    }
}

async fn open(dir: &Path, path: &str) -> Result<Source> {
    let (dir, path) = (dir.to_owned(), path.to_owned());
    tokio::task::spawn_blocking(move || Source::open(&dir, &path)).await.map_err(Error::internal)?
}
