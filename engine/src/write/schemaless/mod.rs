//! Schemaless writes. Missing super tables, columns, tags and child tables are created on the way.

mod evolve;
mod request;
mod writer;

use std::sync::Arc;

use model::{Result, TimeUnit};
use query::schemaless::Decoder;

pub use self::request::{PointOptions, SchemalessOutcome, SchemalessProtocol, SchemalessWrite};
use self::writer::Writer;
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// Writes line protocol or OpenTSDB points.
    ///
    /// # Errors
    /// Without `partial`, the first invalid point, which changes nothing. Any other failure can leave schema changes and
    /// some rows behind. A retry is safe if every point has a timestamp.
    pub async fn write_schemaless(
        &self,
        session: &Session,
        write: SchemalessWrite,
    ) -> Result<SchemalessOutcome> {
        let SchemalessWrite { database, protocol, body, ttl_days, table_name_key, partial } = write;
        let options = PointOptions { database, ttl_days, table_name_key, partial };
        self.write_points(session, options, Arc::new(protocol.decoder(body))).await
    }

    /// Writes the points of any protocol.
    ///
    /// # Errors
    /// As [`Self::write_schemaless`].
    pub async fn write_points(
        &self,
        session: &Session,
        options: PointOptions,
        decoder: Arc<dyn Decoder>,
    ) -> Result<SchemalessOutcome> {
        options.check()?;
        Writer::new(self, session, options, decoder).run().await
    }

    /// Writes line protocol that is not yet counted against the memory budget, and returns the number of rows.
    ///
    /// # Errors
    /// As [`Self::write_schemaless`] without `partial`.
    pub async fn write_lines(
        &self,
        session: &Session,
        database: String,
        text: String,
        unit: TimeUnit,
    ) -> Result<u64> {
        let memory = self.queries.memory().reservation("requests");
        memory.force_grow(text.len());
        let options = PointOptions { database, ttl_days: None, table_name_key: None, partial: false };
        let decoder = SchemalessProtocol::WideLine(unit).decoder(text.into());
        Ok(self.write_points(session, options, Arc::new(decoder)).await?.written)
    }
}
