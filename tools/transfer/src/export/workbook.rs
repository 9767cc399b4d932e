//! Record batches as the only sheet of an Excel workbook (xlsx). Rows wait in a temporary file.

use std::io::{self, Write};

use arrow::array::RecordBatch;
use client::{Column, value_at};
use model::{Code, Error, Precision, Value, Zone};
use rust_xlsxwriter::{Format, Workbook, Worksheet, XlsxError};
use text::Style;

/// The rows of a sheet, without the header.
const ROWS_MAX: u32 = (1 << 20) - 1;
/// A spreadsheet keeps this many digits of a number.
const DIGITS_MAX: usize = 15;
const MS_PER_DAY: i64 = 86_400_000;
/// The serial number of 1970-01-01.
const EPOCH_DAY: i64 = 25_569;
/// 1900-03-01 to the end of 9999. Spreadsheets disagree about earlier serial numbers.
const DAYS: std::ops::Range<i64> = 61..2_958_466;
/// In characters. A date that does not fit is shown as `###`.
const TIME_WIDTH: u8 = 23;

pub(super) struct Sheet {
    workbook: Workbook,
    columns: Vec<Column>,
    rows: u32,
    cells: Cells,
}

/// Writes values, and counts those that a spreadsheet cannot hold as they are.
struct Cells {
    zone: Zone,
    seconds: Format,
    milliseconds: Format,
    long_numbers: u64,
    cut_times: u64,
    repeated_times: u64,
}

impl Sheet {
    /// Dates have no zone, and show the local time of `zone`.
    pub fn new(columns: Vec<Column>, zone: Zone) -> io::Result<Self> {
        let (mut workbook, bold) = (Workbook::new(), Format::new().set_bold());
        let sheet = workbook.add_worksheet_with_constant_memory().map_err(to_io)?;
        sheet.set_freeze_panes(1, 0).map_err(to_io)?;
        for (at, column) in (0..u16::MAX).zip(&columns) {
            if column.data_type == model::DataType::Timestamp {
                sheet.set_column_width(at, TIME_WIDTH).map_err(to_io)?;
            }
            sheet.write_string_with_format(0, at, column.name.as_str(), &bold).map_err(to_io)?;
        }
        let cells = Cells {
            zone,
            seconds: Format::new().set_num_format("yyyy-mm-dd hh:mm:ss"),
            milliseconds: Format::new().set_num_format("yyyy-mm-dd hh:mm:ss.000"),
            long_numbers: 0,
            cut_times: 0,
            repeated_times: 0,
        };
        Ok(Self { workbook, columns, rows: 0, cells })
    }

    /// A limit of the format is an [`Error`] inside the I/O error.
    pub fn write(&mut self, batch: &RecordBatch) -> io::Result<()> {
        let sheet = self.workbook.worksheet_from_index(0).map_err(to_io)?;
        for row in 0..batch.num_rows() {
            if self.rows == ROWS_MAX {
                return Err(beyond_limit(&format!("a sheet holds {ROWS_MAX} rows, and the result has more")));
            }
            self.rows += 1;
            for (at, (column, array)) in (0..u16::MAX).zip(self.columns.iter().zip(batch.columns())) {
                let written = self.cells.write(sheet, (self.rows, at), column, &value_at(array, row));
                written.map_err(|error| match error {
                    XlsxError::MaxStringLengthExceeded => beyond_limit(&format!(
                        "a cell holds 32767 characters, and a value of column={} has more",
                        column.name
                    )),
                    error => to_io(error),
                })?;
            }
        }
        Ok(())
    }

    /// Returns notes for the user.
    pub fn finish(mut self, out: &mut (dyn Write + Send)) -> io::Result<Vec<String>> {
        self.workbook.save_to_writer(&mut *out).map_err(to_io)?;
        out.flush()?;
        let counts = [
            (
                self.cells.long_numbers,
                "numbers of more than 15 digits are text, which a spreadsheet does not round",
            ),
            (self.cells.cut_times, "times were cut to milliseconds (CSV and Parquet keep all digits)"),
            (
                self.cells.repeated_times,
                "local times occur twice because the clocks go back, which --tz UTC avoids",
            ),
        ];
        Ok(counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{what}: {count}"))
            .collect())
    }
}

impl Cells {
    fn write(
        &mut self,
        sheet: &mut Worksheet,
        (row, at): (u32, u16),
        column: &Column,
        value: &Value,
    ) -> Result<(), XlsxError> {
        match value {
            Value::Null => return Ok(()),
            Value::Bool(value) => return sheet.write_boolean(row, at, *value).map(drop),
            Value::Double(number) if number.is_finite() => {
                return sheet.write_number(row, at, *number).map(drop);
            }
            Value::Timestamp(ticks) => {
                if let Some(ms) = self.serial_ms(*ticks, column.precision) {
                    let format = if ms % 1_000 == 0 { &self.seconds } else { &self.milliseconds };
                    return sheet
                        .write_number_with_format(row, at, ms as f64 / MS_PER_DAY as f64, format)
                        .map(drop);
                }
            }
            _ => {}
        }
        // By way of its text, the FLOAT 0.1 does not become 0.100000001.
        let text = text::cell(value, column.precision, self.zone, Style::Exact);
        let is_number = matches!(value, Value::Int(_) | Value::UInt(_) | Value::Float(_))
            || column.data_type.is_decimal();
        let number =
            if is_number { text.parse::<f64>().ok().filter(|number| number.is_finite()) } else { None };
        match number {
            Some(number) if matches!(value, Value::Float(_)) || digits(&text) <= DIGITS_MAX => {
                sheet.write_number(row, at, number).map(drop)
            }
            _ => {
                self.long_numbers += u64::from(number.is_some());
                sheet.write_string(row, at, text).map(drop)
            }
        }
    }

    /// The local time in milliseconds since serial day 0. `None` outside a spreadsheet's calendar.
    fn serial_ms(&mut self, ticks: i64, precision: Precision) -> Option<i64> {
        let per_ms = precision.ticks_per_second() / 1_000;
        let unix_ms = ticks.div_euclid(per_ms);
        let unix_s = unix_ms.div_euclid(1_000);
        let offset_at = |unix_s| i64::from(self.zone.offset_at(unix_s));
        let offset_s = offset_at(unix_s);
        let ms = unix_ms.checked_add(offset_s * 1_000 + EPOCH_DAY * MS_PER_DAY)?;
        if !DAYS.contains(&ms.div_euclid(MS_PER_DAY)) {
            return None;
        }
        // An earlier instant shows the same time if the clocks have gone back since.
        let earlier_s = offset_at(unix_s - 86_400);
        let is_repeated = earlier_s > offset_s && offset_at(unix_s - (earlier_s - offset_s)) == earlier_s;
        self.repeated_times += u64::from(is_repeated);
        self.cut_times += u64::from(ticks % per_ms != 0);
        Some(ms)
    }
}

/// The digits of a number in plain notation, without leading zeros and those that end a fraction.
fn digits(number: &str) -> usize {
    let number = if number.contains('.') { number.trim_end_matches('0') } else { number };
    number.bytes().filter(u8::is_ascii_digit).skip_while(|digit| *digit == b'0').count()
}

fn beyond_limit(what: &str) -> io::Error {
    let error = Error::with(Code::InvalidParameters, what);
    io::Error::other(error.hint("export to .csv or .parquet, or select less with --query"))
}

fn to_io(error: XlsxError) -> io::Error {
    match error {
        XlsxError::IoError(cause) => cause,
        other => io::Error::other(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{
        ArrayRef, Decimal128Array, Float32Array, Int64Array, StringArray, TimestampMicrosecondArray,
    };
    use calamine::{Data, Reader as _, Xlsx};
    use model::DataType;

    use super::*;

    fn sheet(data_type: DataType) -> Sheet {
        let column = Column { name: "v".into(), data_type, precision: Precision::Us };
        Sheet::new(vec![column], Zone::parse("Europe/Madrid").unwrap()).unwrap()
    }

    fn batch(values: ArrayRef) -> RecordBatch {
        RecordBatch::try_from_iter([("v", values)]).unwrap()
    }

    /// The cells below the header, with text in quotes, and the number of notes.
    fn read_back(data_type: DataType, values: ArrayRef) -> (String, usize) {
        let (mut sheet, mut file) = (sheet(data_type), Vec::<u8>::new());
        sheet.write(&batch(values)).unwrap();
        let notes = sheet.finish(&mut file).unwrap();
        let range = Xlsx::new(io::Cursor::new(file)).unwrap().worksheet_range_at(0).unwrap().unwrap();
        let cells = range.rows().skip(1).map(|row| match &row[0] {
            Data::DateTime(date) => format!("{:?}", date.to_ymd_hms_milli()),
            Data::String(text) => format!("{text:?}"),
            other => other.to_string(),
        });
        (Vec::from_iter(cells).join(" "), notes.len())
    }

    #[test]
    fn times_are_local_dates() {
        // 02:30 occurs twice on 2026-10-25.
        let times = vec![1_792_888_200_000_000, 1_792_891_800_123_456, -3_000_000_000_000_000];
        let (cells, notes) = read_back(DataType::Timestamp, Arc::new(TimestampMicrosecondArray::from(times)));
        let expected = "(2026, 10, 25, 2, 30, 0, 0) (2026, 10, 25, 2, 30, 0, 123) \"1874-";
        assert!(cells.starts_with(expected) && notes == 2, "{cells} {notes}");
    }

    #[test]
    fn text_stays_text_and_no_number_is_rounded() {
        let text = StringArray::from(vec!["=1+1", "007", " 12"]);
        assert_eq!(read_back(DataType::Varchar(8), Arc::new(text)).0, r#""=1+1" "007" " 12""#);
        let integers = Int64Array::from(vec![-999_999_999_999_999, 1_000_000_000_000_001]);
        let expected = (r#"-999999999999999 "1000000000000001""#.to_owned(), 1);
        assert_eq!(read_back(DataType::BigInt, Arc::new(integers)), expected);
        let floats = Float32Array::from(vec![0.1, f32::NAN]);
        assert_eq!(read_back(DataType::Float, Arc::new(floats)).0, r#"0.1 "NaN""#);
        let decimals = Decimal128Array::from(vec![15 * 10_i128.pow(19), 10_i128.pow(20) + 1]);
        let decimals = Arc::new(decimals.with_precision_and_scale(30, 20).unwrap());
        assert_eq!(
            read_back(DataType::decimal(30, 20).unwrap(), decimals).0,
            r#"1.5 "1.00000000000000000001""#
        );
    }

    #[test]
    fn what_a_sheet_cannot_hold_is_refused() {
        let refusal = |error: io::Error| error.downcast::<Error>().unwrap().message().to_owned();
        let text = |bytes: usize| batch(Arc::new(StringArray::from(vec!["x".repeat(bytes)])));
        let mut sheet = sheet(DataType::Varchar(u16::MAX));
        assert!(refusal(sheet.write(&text(32_768)).unwrap_err()).contains("column=v"));
        sheet.rows = ROWS_MAX - 1;
        sheet.write(&text(1)).unwrap();
        assert!(refusal(sheet.write(&text(1)).unwrap_err()).contains("1048575 rows"));
    }
}
