//! The shared rules, against a table that applies schema changes as the mnode does.

mod names;
mod properties;
mod schema;
mod times;
mod values;

use std::sync::Arc;

use model::{
    ColumnDef, DOUBLE_INTEGER_MAX, DataType, NeededColumn, NeededTable, Precision, Result, StableInfo,
    TableSchema, TableUid, Value, Zone,
};

use crate::{
    Admitted, Datum, NeededSchema, Role, Scalar, SchemaCache, SchemaRules, Style, TimeRules, ValueRules,
};

const UID: TableUid = TableUid(7);
static UTC: TimeRules = TimeRules::in_zone(Zone::UTC);

/// The super table `m`, and the values that it has stored.
struct Table {
    stored: Option<Arc<StableInfo>>,
    cache: Arc<SchemaCache>,
    rules: SchemaRules,
    reading: ValueRules<'static>,
    /// Each with the position of its column.
    cells: Vec<(usize, Value)>,
    schema_changes: usize,
}

impl Table {
    fn new(style: Style) -> Self {
        Self {
            stored: None,
            cache: Arc::default(),
            rules: SchemaRules { style, auto_columns: true, now_ns: 0 },
            reading: ValueRules {
                type_cast: true,
                integers_as_bigint: false,
                max_string_bytes: 0,
                precision: Precision::Ms,
                time: &UTC,
                received_ns: 0,
            },
            cells: Vec::new(),
            schema_changes: 0,
        }
    }

    /// Has the column `v` and the INT tag `k`.
    fn with_column(style: Style, data_type: DataType) -> Self {
        let columns = vec![("ts".into(), DataType::Timestamp), ("v".into(), data_type)];
        let mut table = Self::new(style);
        table.set_schema(TableSchema::new(columns, vec![("k".into(), DataType::Int)]));
        table
    }

    fn set_schema(&mut self, schema: TableSchema) {
        let schema = Arc::new(schema);
        self.stored = Some(Arc::new(StableInfo {
            uid: UID,
            name: "m".into(),
            schema,
            create_time_ns: 0,
            comment: None,
        }));
    }

    fn schema(&self) -> &TableSchema {
        &self.stored.as_ref().unwrap().schema
    }

    fn type_of(&self, name: &str) -> Option<DataType> {
        Some(self.stored.as_ref()?.schema.column(name)?.1.data_type)
    }

    fn needed(&self) -> NeededSchema {
        NeededSchema::new("m", self.stored.clone(), self.rules, Arc::clone(&self.cache))
    }

    fn changes(&self, needed: &NeededSchema) -> Option<NeededTable> {
        needed.changes(self.stored.as_ref().map(|stored| (stored.uid, &*stored.schema)))
    }

    /// Runs a writer's loop, and returns the result of the pass that changed nothing.
    fn request<T>(&mut self, mut pass: impl FnMut(&mut NeededSchema) -> T) -> T {
        // Long after the last request, so that the cache has forgotten it.
        self.rules.now_ns += 60_000_000_000;
        for _ in 0..5 {
            let mut needed = self.needed();
            let result = pass(&mut needed);
            if !needed.is_changed() {
                return result;
            }
            self.extend(self.changes(&needed).unwrap());
        }
        panic!("the schema keeps changing");
    }

    fn extend(&mut self, NeededTable { is_new, columns, tags, .. }: NeededTable) {
        let pairs = |all: Vec<NeededColumn>| all.into_iter().map(|it| (it.name, it.data_type)).collect();
        if is_new {
            self.schema_changes += 1;
            return self.set_schema(TableSchema::new(pairs(columns), pairs(tags)));
        }
        let rounded = columns.iter().filter(|it| it.replaces.is_some() && it.data_type == DataType::Double);
        let rounded: Vec<ColumnDef> = rounded
            .filter_map(|it| self.schema().column(&it.name))
            .filter(|(position, _)| self.cells.iter().any(|(at, value)| at == position && is_large(value)))
            .map(|(_, column)| column.clone())
            .collect();
        for column in &rounded {
            self.cache.refuse(UID, column, column.lossy_change(DataType::Double), self.rules.now_ns);
        }
        if rounded.is_empty() {
            self.schema_changes += 1;
            self.set_schema(self.schema().edited(&self.schema().edits_for(&columns, &tags).unwrap()));
        }
    }

    /// Writes each value as a row of the field `v`.
    fn write(&mut self, values: &[Datum<'_>]) -> Vec<Result<Admitted>> {
        let reading = self.reading;
        let results = self.request(|needed| {
            let admit = |datum| {
                let admitted = needed.admit(Role::Field, "v", datum, 1, &reading);
                needed.commit();
                admitted
            };
            Vec::from_iter(values.iter().map(admit))
        });
        for result in &results {
            if let Ok(Admitted::Stored { position, value } | Admitted::Respelled { position, value, .. }) =
                result
            {
                self.cells.push((*position, value.clone()));
            }
        }
        results
    }

    /// Like [`Self::write`]. `None` is a missing-value marker without a column.
    fn write_typed(&mut self, values: &[Scalar<'_>]) -> Vec<Result<Option<Value>>> {
        let results = self.request(|needed| {
            let admit = |mut value: Scalar<'_>| {
                let position = needed.admit_scalar(Role::Field, "v", &mut value, 1);
                needed.commit();
                position.map(|position| position.map(|_| value.to_value()))
            };
            Vec::from_iter(values.iter().cloned().map(admit))
        });
        self.cells.extend(results.iter().flatten().flatten().map(|value| (1, value.clone())));
        results
    }
}

fn is_large(value: &Value) -> bool {
    match *value {
        Value::Int(integer) => integer.unsigned_abs() > DOUBLE_INTEGER_MAX.unsigned_abs(),
        Value::UInt(integer) => integer > DOUBLE_INTEGER_MAX.unsigned_abs(),
        _ => false,
    }
}

/// A JSON value, or `~text` for untyped text.
fn datum(text: &str) -> Datum<'_> {
    match text.as_bytes() {
        [b'~', ..] => Datum::Untyped(text[1..].into()),
        [b'"', ..] => Datum::Text(text.trim_matches('"').into()),
        b"true" | b"false" => Datum::Bool(text == "true"),
        _ => Datum::Number(text),
    }
}

/// A field value of line protocol.
fn scalar(text: &str) -> Scalar<'_> {
    let signed =
        |data_type, digits: &str| Scalar::bits(data_type, digits.parse::<i64>().unwrap().cast_unsigned());
    let value = match text.split_at(text.find(['i', 'u', 'f']).unwrap_or(text.len())) {
        _ if text.starts_with('"') => Scalar::varchar(text.trim_matches('"').into()),
        _ if text == "true" => Scalar::bits(DataType::Bool, 1),
        (digits, "i") => signed(DataType::BigInt, digits),
        (digits, "i8") => signed(DataType::TinyInt, digits),
        (digits, "u") => Scalar::bits(DataType::UBigInt, digits.parse().unwrap()),
        (digits, "f32") => Scalar::bits(DataType::Float, digits.parse::<f32>().unwrap().to_bits().into()),
        _ => Scalar::double(text.parse().unwrap()),
    };
    value.spelled(text.as_bytes())
}

/// Floats have their shortest digits, and text has quotes.
fn shown(value: &Value) -> String {
    match value {
        Value::Float(float) => float.to_string(),
        Value::Double(float) => float.to_string(),
        Value::Text(text) => format!("\"{text}\""),
        _ => value.to_string(),
    }
}

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}
