//! Encodes what the server sends, apart from rows.

use bytes::BytesMut;
use pgwire::messages::Message;
use pgwire::messages::data::{FieldDescription, NoData, RowDescription};
use pgwire::messages::response::{
    CommandComplete, ErrorResponse, NoticeResponse, ReadyForQuery, TransactionStatus,
};
use pgwire::messages::startup::ParameterStatus;

use crate::errors::{Notice, PgError, PgResult};
use crate::values::{Column, Format};

/// Output is sent once it has this size, even if the client has not asked for it.
pub(super) const FLUSH_BYTES: usize = 256 << 10;

/// The messages that have not been sent yet.
#[derive(Default)]
pub(super) struct Output {
    pub bytes: BytesMut,
}

impl Output {
    pub fn is_full(&self) -> bool {
        self.bytes.len() >= FLUSH_BYTES
    }

    pub fn put(&mut self, message: &impl Message) {
        let length = self.bytes.len();
        if let Err(error) = message.encode(&mut self.bytes) {
            self.bytes.truncate(length);
            tracing::warn!(%error, "dropped a PostgreSQL message that is too long for clients");
        }
    }

    pub fn error(&mut self, severity: &str, error: &PgError) {
        self.put(&ErrorResponse::new(error.fields(severity)));
    }

    pub fn notices(&mut self, notices: Vec<Notice>) {
        notices.iter().for_each(|notice| self.put(&NoticeResponse::new(notice.fields())));
    }

    pub fn complete(&mut self, tag: impl Into<String>) {
        self.put(&CommandComplete::new(tag.into()));
    }

    pub fn parameters(&mut self, parameters: Vec<(&'static str, String)>) {
        for (name, value) in parameters {
            self.put(&ParameterStatus::new(name.to_owned(), value.replace('\0', "")));
        }
    }

    /// `status` is `I`, `T` or `E`.
    pub fn ready(&mut self, status: u8) {
        self.put(&ReadyForQuery::new(TransactionStatus::try_from(status).unwrap_or(TransactionStatus::Idle)));
    }

    /// RowDescription, or NoData for `None`. No column names its table, or pgJDBC would look that up.
    pub fn describe(&mut self, columns: Option<&[Column]>, formats: &[Format]) -> PgResult<()> {
        let Some(columns) = columns else {
            self.put(&NoData::new());
            return Ok(());
        };
        let field = |(column, format): (&Column, Format)| {
            let (name, oid) = (column.name.replace('\0', "\\0"), column.type_oid());
            FieldDescription::new(name, 0, 0, oid, column.type_size(), column.type_modifier(), format.code())
        };
        let fields = columns.iter().zip(each_format(formats, columns.len(), "columns")?).map(field);
        self.put(&RowDescription::new(fields.collect()));
        Ok(())
    }
}

/// The formats of `count` values. Bind names none for text, one for all values, or one for each.
pub(super) fn each_format(formats: &[Format], count: usize, what: &str) -> PgResult<Vec<Format>> {
    match formats {
        [] => Ok(vec![Format::Text; count]),
        [format] => Ok(vec![*format; count]),
        _ if formats.len() == count => Ok(formats.to_vec()),
        _ => Err(PgError::new("08P01", format!("Bind has {} formats for {count} {what}", formats.len()))
            .hint("send no format, one for all, or one for each")),
    }
}
