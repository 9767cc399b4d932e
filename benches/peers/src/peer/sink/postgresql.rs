//! PostgreSQL with a table for meter readings.

use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::TempDir;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls};

use super::{Reading, TARGET};
use crate::error::{Error, Result};
use crate::figures::now;
use crate::peer::database::postgres;
use crate::peer::folder;
use crate::process::{Process, START};

const NAME: &str = "PostgreSQL";
const USER: &str = "peers";
const TYPES: [Type; 4] = [Type::TIMESTAMPTZ, Type::FLOAT4, Type::INT4, Type::FLOAT4];

/// A server that is killed when dropped.
pub struct Postgresql {
    _process: Process,
    port: u16,
    _folder: TempDir,
}

impl Postgresql {
    pub(super) async fn start() -> Result<Self> {
        let folder = folder("postgres")?;
        let (process, port) = postgres(folder.path()).await?;
        let server = Self { _process: process, port, _folder: folder };
        let create = format!("CREATE TABLE {TARGET} (ts timestamptz, current real, voltage int, phase real)");
        server.connect().await?.batch_execute(&create).await.map_err(Error::peer(NAME))?;
        Ok(server)
    }

    pub(super) fn keys(&self) -> String {
        format!(
            "'host' = '127.0.0.1', 'port' = {}, 'database' = 'postgres', 'table' = '{TARGET}', \
             'credentials.type' = 'basic', 'credentials.username' = '{USER}', 'credentials.password' = 'unused'",
            self.port
        )
    }

    /// One binary COPY, which is one transaction, for every `rows` readings.
    pub(super) async fn send(&self, readings: &[Reading], rows: usize) -> Result<()> {
        let client = self.connect().await?;
        let copy = async {
            let statement = client.prepare(&format!("COPY {TARGET} FROM STDIN BINARY")).await?;
            for readings in readings.chunks(rows) {
                let mut writer = pin!(BinaryCopyInWriter::new(client.copy_in(&statement).await?, &TYPES));
                for Reading { ts, values: (current, voltage, phase), .. } in readings {
                    let ts = UNIX_EPOCH + Duration::from_millis(ts.unsigned_abs());
                    writer.as_mut().write(&[&ts, current, voltage, phase]).await?;
                }
                writer.finish().await?;
            }
            Ok::<_, tokio_postgres::Error>(())
        };
        copy.await.map_err(Error::peer(NAME))
    }

    /// The server listens before it accepts logins, so this retries.
    async fn connect(&self) -> Result<Client> {
        let (config, started) =
            (format!("host=127.0.0.1 port={} user={USER} dbname=postgres", self.port), now());
        loop {
            match tokio_postgres::connect(&config, NoTls).await {
                Ok((client, connection)) => {
                    tokio::spawn(connection);
                    return Ok(client);
                }
                Err(error) if started.elapsed() > START => return Err(Error::peer(NAME)(error)),
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
