//! Schemaless writes. Missing super tables, columns, tags and child tables are created on the way.

mod changed_tags;
mod rejected;
mod request;
mod writer;

use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::points::Decoder;
use model::{Result, TimeUnit};

pub use self::request::{
    PointOptions, RejectedPoint, SchemalessOutcome, SchemalessProtocol, SchemalessWrite, TimeChooser,
};
use self::writer::Writer;
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// Writes line protocol or OpenTSDB points.
    ///
    /// # Errors
    /// Without `partial`, the first invalid point, which changes nothing. Any other failure can leave schema changes and
    /// some rows behind. A retry is safe if every point has a timestamp.
    #[inline(never)]
    pub fn write_schemaless<'a>(
        &'a self,
        session: &'a Session,
        write: SchemalessWrite,
    ) -> BoxFuture<'a, Result<SchemalessOutcome>> {
        Box::pin(async move {
            let SchemalessWrite { database, protocol, body, ttl_days, table_name_key, partial } = write;
            let options =
                PointOptions { ttl_days, table_name_key, partial, ..PointOptions::all_or_nothing(database) };
            self.write_points(session, options, Arc::new(protocol.decoder(body))).await
        })
    }

    /// Writes the points of any protocol.
    ///
    /// # Errors
    /// As [`Self::write_schemaless`].
    #[inline(never)]
    pub fn write_points<'a>(
        &'a self,
        session: &'a Session,
        options: PointOptions,
        decoder: Arc<dyn Decoder>,
    ) -> BoxFuture<'a, Result<SchemalessOutcome>> {
        self.write_points_with(session, options, decoder, None)
    }

    /// Like [`Self::write_points`]. With a `chooser`, the leaders generate no timestamps.
    ///
    /// # Errors
    /// As [`Self::write_schemaless`].
    #[inline(never)]
    pub fn write_points_with<'a>(
        &'a self,
        session: &'a Session,
        options: PointOptions,
        decoder: Arc<dyn Decoder>,
        chooser: Option<&'a dyn TimeChooser>,
    ) -> BoxFuture<'a, Result<SchemalessOutcome>> {
        Box::pin(async move {
            options.check()?;
            self.cache.guard(async { self.require_write(session, &options.database) }).await?;
            Writer::new(self, session, options, decoder, chooser).run().await
        })
    }

    /// Writes line protocol that is not yet counted against the memory budget, and returns the number of rows.
    ///
    /// # Errors
    /// As [`Self::write_schemaless`] without `partial`.
    #[inline(never)]
    pub fn write_lines<'a>(
        &'a self,
        session: &'a Session,
        database: String,
        text: String,
        unit: TimeUnit,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let memory = self.queries.memory().reservation("requests");
            memory.force_grow(text.len());
            let options = PointOptions::all_or_nothing(database);
            let decoder = SchemalessProtocol::WideLine(unit).decoder(text.into());
            Ok(self.write_points(session, options, Arc::new(decoder)).await?.written)
        })
    }
}
