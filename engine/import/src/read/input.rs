//! An input file, with all that is known about how to read it.

use encoding_rs::Encoding;
use model::DataType;

use super::csv_table::CsvLayout;
use super::parallelism::Parallelism;
use super::replaced::Replaced;
use super::source::Source;
use super::value_columns::ValueColumns;
use crate::export_schema::ExportSchema;
use crate::options::ColumnChoice;
use crate::parse::calendar::DateOrder;

/// A file format with the settings needed to read it.
pub(crate) enum Format {
    Csv(CsvLayout),
    JsonLines,
    /// With the column types that the file declares.
    Parquet(Vec<Option<DataType>>),
}

/// A file whose format is known. It can be read any number of times.
pub(crate) struct Input {
    pub source: Source,
    pub format: Format,
    pub encoding: &'static Encoding,
    /// The name of the sheet, if this is the CSV that [`super::workbook`] wrote.
    pub sheet: Option<String>,
    /// Column names; empty for a column without one.
    pub names: Vec<String>,
    /// Columns that hold the time together. Their joined text replaces the cell of the first.
    pub time_parts: Vec<usize>,
    /// What follows the joined text.
    pub time_suffix: &'static str,
    /// The one of them whose cells end in a period such as `00 - 01`. Only its start is read.
    pub clock_ranges: Option<usize>,
    /// Columns whose cells are read without this text beside their number.
    pub units: Vec<(usize, String)>,
    /// What the plan says about each column. Empty without a plan.
    pub choices: Vec<Option<ColumnChoice>>,
    /// The order of dates that are valid in several, if something else in the file shows it.
    pub date_order: Option<DateOrder>,
    /// The lines of rows that are not read, in ascending order.
    pub left_out: Vec<u64>,
    /// The values of those rows.
    pub left_out_values: Replaced,
    /// The other lines that start with a shorter period of their series, in ascending order.
    pub longer_periods: Vec<u64>,
    /// The schema that `tidemark export` stored with the file.
    pub exported: Option<ExportSchema>,
    /// For a result of InfluxDB, the columns that `_value` is split into.
    pub value_columns: ValueColumns,
    pub parallelism: Parallelism,
    /// Whether [`super::parallel::for_each_block`] may leave columns typed. No result depends on it.
    pub keeps_types: bool,
    /// Whether the import is refused if different rows overwrite each other.
    pub refuses_overwrites: bool,
}

impl Input {
    pub fn new(source: Source, format: Format, encoding: &'static Encoding, names: Vec<String>) -> Self {
        let (time_parts, parallelism) = Default::default();
        Self {
            source,
            format,
            encoding,
            sheet: None,
            names,
            time_parts,
            time_suffix: "",
            clock_ranges: None,
            units: Vec::new(),
            choices: Vec::new(),
            date_order: None,
            left_out: Vec::new(),
            left_out_values: Replaced::default(),
            longer_periods: Vec::new(),
            exported: None,
            value_columns: ValueColumns::default(),
            parallelism,
            keeps_types: true,
            refuses_overwrites: true,
        }
    }

    pub fn file(&self) -> &str {
        self.source.name()
    }

    pub fn name(&self, column: usize) -> &str {
        self.names.get(column).map_or("", String::as_str)
    }

    pub fn csv(&self) -> Option<&CsvLayout> {
        if let Format::Csv(layout) = &self.format { Some(layout) } else { None }
    }

    /// Whether text such as `'=1+1` got its apostrophe to keep spreadsheets from running it.
    pub fn escapes_formulas(&self) -> bool {
        self.csv().is_some() && self.sheet.is_none()
    }

    pub fn unit(&self, column: usize) -> Option<&str> {
        self.units.iter().find(|(of, _)| *of == column).map(|(_, unit)| unit.as_str())
    }

    pub fn choice(&self, column: usize) -> Option<&ColumnChoice> {
        self.choices.get(column)?.as_ref()
    }

    pub fn planned_type(&self, column: usize) -> Option<DataType> {
        self.choice(column)?.data_type
    }

    /// The type in the plan, or else the one in the file.
    pub fn stated_type(&self, column: usize) -> Option<DataType> {
        self.planned_type(column).or_else(|| self.declared_type(column))
    }

    /// The same, if the plan or an export also states its length.
    pub fn exact_type(&self, column: usize) -> Option<DataType> {
        let is_exact = self.planned_type(column).is_some() || self.exported.is_some();
        self.stated_type(column).filter(|stated| is_exact && stated.length() > 0)
    }

    pub fn declared_type(&self, column: usize) -> Option<DataType> {
        if let Some(schema) = &self.exported {
            return Some(schema.columns.get(column)?.data_type);
        }
        match &self.format {
            Format::Parquet(types) => *types.get(column)?,
            _ => self.value_columns.declared_type(column),
        }
    }
}
