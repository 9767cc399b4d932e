//! How values become cells.

/// The conversion rules of a [`crate::RowWriter`].
#[derive(Clone, Debug)]
pub struct IngestSettings {
    /// Whether an unknown telemetry key adds a column. Otherwise it is dropped.
    pub auto_columns: bool,
    /// Whether a JSON string that spells a number counts as that number.
    pub type_cast: bool,
    /// Whether an integer gets a BIGINT column instead of a DOUBLE.
    pub integers_as_bigint: bool,
    /// The longest text value, or 0 for the limit of a column.
    pub max_string_bytes: usize,
    /// How times are read, unless a mapping says otherwise.
    pub time: ingest::TimeRules,
}
