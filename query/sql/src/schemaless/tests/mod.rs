//! Decoding and validation. The engine's tests cover the path to stored rows.

mod fuzz;
mod line;
mod schema;

use std::sync::Arc;

use arrow::util::display::array_value_to_string;
use model::{
    Code, DatabaseId, DatabaseInfo, DatabaseOptions, Error, Precision, Result, StableInfo, TableUid,
    TimeUnit, VgroupId,
};
use proto::write::WriteBlock;

use super::*;
use crate::ast::{Statement, first_schema};

const LINE: Protocol = Protocol::Line(TimeUnit::Millisecond);
const NOW_MS: i64 = 99;

fn chunk(stable: Option<Arc<StableInfo>>, bytes_max: usize) -> Chunk {
    let options = DatabaseOptions { precision: Precision::Ms, ..DatabaseOptions::default() };
    let database = DatabaseInfo {
        id: DatabaseId(1),
        name: "d".into(),
        options,
        vgroups: vec![VgroupId(2)],
        create_time_ns: 0,
        splits: model::Splits::default(),
    };
    Chunk::new(ChunkContext {
        database: Arc::new(database),
        stable: Box::new(move |name| stable.clone().filter(|stable| stable.name == name)),
        cache: Arc::new(SeriesCache::new(1 << 12)),
        protocol: "test",
        table_name_key: None,
        now_ns: NOW_MS * 1_000_000,
        bytes_max,
        retry: None,
    })
}

/// What a request does to an empty database.
#[derive(Default)]
struct Written {
    stables: Vec<Arc<StableInfo>>,
    blocks: Vec<WriteBlock>,
    errors: Vec<Error>,
    points: u64,
}

fn write_as(protocol: Protocol, text: &[u8], bytes_max: usize) -> Result<Written> {
    let decoder = protocol.decoder(text.to_vec().into());
    let (mut written, mut cursor) = (Written::default(), Some(Cursor::default()));
    while let Some(from) = cursor {
        let mut chunk = chunk(None, bytes_max);
        cursor = decoder.read(from, &mut chunk)?;
        for measurement in chunk.measurements() {
            let Some(Statement::CreateStable { name, columns, tags, .. }) =
                measurement.next_change("d", None)?
            else {
                panic!("expected CREATE STABLE")
            };
            let (uid, schema) =
                (TableUid(written.stables.len() as u64), Arc::new(first_schema(columns, tags)));
            let stable =
                Arc::new(StableInfo { uid, name: name.name, schema, create_time_ns: 0, comment: None });
            written.stables.push(stable.clone());
            measurement.bind(Ok(stable));
        }
        while let Some(&(series, _)) = chunk.lookups().first() {
            chunk.resolve(series, None);
        }
        let ChunkPlan { parts, rejections } = chunk.into_plan()?;
        written.points += rejections.count() + parts.iter().map(|part| part.points.len() as u64).sum::<u64>();
        written.errors.extend(rejections.into_errors().map(|(error, offset)| decoder.locate(error, offset)));
        written.blocks.extend(parts.into_iter().flat_map(|part| part.blocks));
    }
    Ok(written)
}

fn write(text: impl AsRef<[u8]>) -> Written {
    write_as(LINE, text.as_ref(), usize::MAX).unwrap()
}

impl Written {
    /// Each row as `measurement|tag:value|..|_ts:ticks|field:value|..`.
    fn rows(&self) -> Vec<String> {
        let mut rows = Vec::new();
        for block in &self.blocks {
            let stable = self.stables.iter().find(|stable| Some(stable.uid) == block.stable).unwrap();
            let mut columns = block.columns.clone();
            columns[0].1 = arrow::compute::cast(&columns[0].1, &arrow_schema::DataType::Int64).unwrap();
            for row in 0..block.rows() {
                let run = block.runs.iter().find(|run| run.end as usize > row).unwrap();
                let tags = stable.schema.tags.iter().zip(run.table.create_tags.as_ref().unwrap());
                let tags = tags
                    .filter(|(_, value)| !value.is_null())
                    .map(|(tag, value)| format!("|{}:{value}", tag.name));
                let fields = columns.iter().map(|(id, values)| {
                    let (_, column) = stable.schema.column_by_id(*id).unwrap();
                    format!("|{}:{}", column.name, array_value_to_string(values, row).unwrap())
                });
                rows.push(stable.name.clone() + &tags.chain(fields).collect::<String>());
            }
        }
        rows
    }

    /// Code, line and column of each error.
    fn refusals(&self) -> Vec<(Code, u32, u32)> {
        self.errors
            .iter()
            .map(|error| (error.code(), error.place().unwrap().line, error.place().unwrap().column))
            .collect()
    }

    /// The columns and tags of the only super table.
    fn schema(&self) -> String {
        let [stable] = &self.stables[..] else { panic!("{:?} {:?}", self.stables, self.errors) };
        let columns = stable.schema.columns.iter().skip(1).chain(&stable.schema.tags);
        columns.map(|column| format!("{} {}", column.name, column.data_type)).collect::<Vec<_>>().join(", ")
    }
}
