//! The server's features and data types.

use arrow_flight::error::Result;
use arrow_flight::sql::metadata::{
    SqlInfoData, SqlInfoDataBuilder, XdbcTypeInfo, XdbcTypeInfoData, XdbcTypeInfoDataBuilder,
};
use arrow_flight::sql::{
    Nullable, Searchable, SqlInfo, SqlNullOrdering, SqlSupportedCaseSensitivity, SqlSupportedTransaction,
    XdbcDataType,
};
use model::{DataType, NCHAR_CHARS_MAX, SqlDialect, VARCHAR_BYTES_MAX};

/// The words of queries that SQL:2003 does not reserve. Tools highlight them, and quote names that equal one.
const STANDARD_KEYWORDS: &str = "ANALYZE EXPLAIN ILIKE LIMIT OFFSET";
const TDENGINE_KEYWORDS: &str = "ANALYZE ANTI ASOF COUNT_WINDOW EVENT_WINDOW EVERY EXPLAIN FILL JLIMIT LIMIT NMATCH \
    OFFSET SEMI SESSION SLIDING SLIMIT SOFFSET STATE_WINDOW TAGS TBNAME WINDOW_OFFSET";

/// Describes queries in the caller's SQL mode.
pub(super) fn sql_info(dialect: SqlDialect) -> Result<SqlInfoData> {
    let (quote, nulls, keywords) = match dialect {
        SqlDialect::Standard => ("\"", SqlNullOrdering::SqlNullsSortedHigh, STANDARD_KEYWORDS),
        SqlDialect::Tdengine => ("`", SqlNullOrdering::SqlNullsSortedLow, TDENGINE_KEYWORDS),
    };
    let mut info = SqlInfoDataBuilder::new();
    info.append(SqlInfo::FlightSqlServerName, "Tidemark");
    info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
    info.append(SqlInfo::FlightSqlServerArrowVersion, arrow::ARROW_VERSION);
    info.append(SqlInfo::FlightSqlServerReadOnly, false);
    info.append(SqlInfo::FlightSqlServerSql, true);
    info.append(SqlInfo::FlightSqlServerSubstrait, false);
    info.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::None as i32);
    info.append(SqlInfo::FlightSqlServerCancel, false);
    info.append(SqlInfo::FlightSqlServerBulkIngestion, true);
    info.append(SqlInfo::FlightSqlServerIngestTransactionsSupported, false);
    info.append(SqlInfo::SqlDdlCatalog, false);
    info.append(SqlInfo::SqlDdlSchema, true);
    info.append(SqlInfo::SqlDdlTable, true);
    info.append(SqlInfo::SqlIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityLowercase as i32);
    info.append(SqlInfo::SqlIdentifierQuoteChar, quote);
    info.append(SqlInfo::SqlNullOrdering, nulls as i32);
    info.append(SqlInfo::SqlKeywords, Vec::from_iter(keywords.split_whitespace().map(str::to_owned)));
    info.append(SqlInfo::SqlSearchStringEscape, "\\");
    info.append(SqlInfo::SqlSchemaTerm, "database");
    // Only standard queries take a catalog name, and this mask has no bit for queries.
    info.append(SqlInfo::SqlCatalogsSupportedActions, 0);
    info.append(SqlInfo::SqlSupportsColumnAliasing, true);
    info.append(SqlInfo::SqlTransactionsSupported, false);
    info.append(SqlInfo::SqlBatchUpdatesSupported, true);
    info.append(SqlInfo::SqlNamedParametersSupported, false);
    info.build()
}

pub(super) fn type_info() -> Result<XdbcTypeInfoData> {
    use XdbcDataType as X;
    let mut types = XdbcTypeInfoDataBuilder::new();
    // The size is in digits, characters or bytes.
    for (data_type, xdbc, size) in [
        (DataType::Bool, X::XdbcBit, 1),
        (DataType::TinyInt, X::XdbcTinyint, 3),
        (DataType::UTinyInt, X::XdbcTinyint, 3),
        (DataType::SmallInt, X::XdbcSmallint, 5),
        (DataType::USmallInt, X::XdbcSmallint, 5),
        (DataType::Int, X::XdbcInteger, 10),
        (DataType::UInt, X::XdbcInteger, 10),
        (DataType::BigInt, X::XdbcBigint, 19),
        (DataType::UBigInt, X::XdbcBigint, 20),
        (DataType::Float, X::XdbcReal, 7),
        (DataType::Double, X::XdbcDouble, 15),
        (DataType::Decimal { precision: 38, scale: 0 }, X::XdbcDecimal, 38),
        (DataType::Timestamp, X::XdbcTimestamp, 29),
        (DataType::Varchar(1), X::XdbcVarchar, VARCHAR_BYTES_MAX),
        (DataType::NChar(1), X::XdbcWvarchar, NCHAR_CHARS_MAX),
        (DataType::Json, X::XdbcLongvarchar, model::JSON_BYTES_MAX),
        (DataType::Varbinary(1), X::XdbcVarbinary, VARCHAR_BYTES_MAX),
        (DataType::Geometry(1), X::XdbcLongvarbinary, VARCHAR_BYTES_MAX),
    ] {
        types.append(describe_type(data_type, xdbc, size));
    }
    types.append(XdbcTypeInfo {
        column_size: Some(model::BLOB_BYTES_MAX.cast_signed()),
        searchable: Searchable::None,
        ..describe_type(DataType::Blob, X::XdbcLongvarbinary, 0)
    });
    types.build()
}

fn describe_type(data_type: DataType, xdbc: XdbcDataType, size: u16) -> XdbcTypeInfo {
    let is_decimal = xdbc == XdbcDataType::XdbcDecimal;
    let is_number = data_type.is_numeric() || is_decimal;
    let quote = (!is_number && data_type != DataType::Bool).then(|| "'".to_owned());
    let length = data_type.has_length().then(|| vec!["length".to_owned()]);
    XdbcTypeInfo {
        type_name: data_type.name().to_owned(),
        data_type: xdbc,
        sql_data_type: xdbc,
        column_size: Some(size.into()),
        literal_prefix: quote.clone(),
        literal_suffix: quote,
        create_params: length.or(is_decimal.then(|| vec!["precision".to_owned(), "scale".to_owned()])),
        nullable: Nullable::NullabilityNullable,
        case_sensitive: data_type.is_string(),
        searchable: if data_type.is_string() { Searchable::Full } else { Searchable::Basic },
        unsigned_attribute: is_number.then(|| data_type.name().ends_with("UNSIGNED")),
        minimum_scale: is_decimal.then_some(0),
        maximum_scale: is_decimal.then_some(size.into()),
        num_prec_radix: is_number.then_some(10),
        ..XdbcTypeInfo::default()
    }
}
