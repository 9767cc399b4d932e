//! Errors and notices as PostgreSQL's clients expect them.

use std::fmt;

use model::{Code, Error, ErrorKind, Place, truncate};

const KEY_NULL_HINT: &str = "give it a value in every row; if each row has a unique time, create \
    the table with the time alone as PRIMARY KEY";

/// A result with [`PgError`].
pub(crate) type PgResult<T> = Result<T, PgError>;

/// The content of an ErrorResponse. Each of its texts is truncated.
#[derive(Clone, Debug)]
pub(crate) struct PgError(Box<Fields>);

#[derive(Clone, Debug, Default)]
struct Fields {
    state: &'static str,
    message: String,
    /// Absent if the error arose in this adapter.
    code: Option<Code>,
    detail: String,
    hint: String,
    context: String,
    /// Where in the statement.
    place: Option<Place>,
    /// Where in the text that the client sent, in characters from 1.
    position: Option<usize>,
}

impl PgError {
    /// An error with the SQLSTATE `state`.
    pub fn new(state: &'static str, message: impl Into<String>) -> Self {
        Self(Box::new(Fields { state, message: truncate::message(message.into()), ..Fields::default() }))
    }

    /// Replaces the SQLSTATE.
    pub fn with_state(mut self, state: &'static str) -> Self {
        self.0.state = state;
        self
    }

    /// Says what to do.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = truncate::message(hint.into());
        self
    }

    /// Says more than the message.
    pub fn detail(mut self, detail: impl Into<String>) -> Self {
        self.0.detail = truncate::message(detail.into());
        self
    }

    /// Says what was being done, such as the line of a COPY.
    pub fn context(mut self, context: impl Into<String>) -> Self {
        self.0.context = truncate::message(context.into());
        self
    }

    /// Appends to the message.
    pub fn about(mut self, what: impl fmt::Display) -> Self {
        self.0.message.extend([" ", &truncate::message(what.to_string())]);
        self
    }

    /// Turns the place in `statement` into a position in the client's text, where `before` precedes the statement.
    pub fn positioned(mut self, before: &str, statement: &str) -> Self {
        if let Some(place) = self.0.place.take() {
            self.0.position = position(statement, place).map(|at| before.chars().count() + at);
        }
        self
    }

    /// The SQLSTATE.
    pub fn state(&self) -> &'static str {
        self.0.state
    }

    /// What failed.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The fields of the message, by their type bytes. Tidemark's code ends the detail.
    pub fn fields(&self, severity: &str) -> Vec<(u8, String)> {
        let Fields { state, message, code, detail, hint, context, position, .. } = &*self.0;
        let code = code.map(|code| format!("Tidemark error {:#06x}", code.number())).unwrap_or_default();
        let separator = if detail.is_empty() || code.is_empty() { "" } else { "\n" };
        // pgJDBC and asyncpg prepare a statement again if its error names this function of PostgreSQL.
        let is_stale = *state == "0A000" && message.contains("cached plan must not change result type");
        let fields: [(u8, &str); 9] = [
            (b'S', severity),
            (b'V', severity),
            (b'C', state),
            (b'M', message),
            (b'D', &format!("{detail}{separator}{code}")),
            (b'H', hint),
            (b'P', &position.map(|at| at.to_string()).unwrap_or_default()),
            (b'W', context),
            (b'R', if is_stale { "RevalidateCachedQuery" } else { "" }),
        ];
        // A NUL from quoted input would end the field early, and the rest would be read as other fields.
        let present = fields.into_iter().filter(|(_, text)| !text.is_empty());
        present.map(|(field, text)| (field, text.replace('\0', "\\0"))).collect()
    }
}

impl From<Error> for PgError {
    fn from(error: Error) -> Self {
        // A loader's table gets a key that its user has not declared.
        let hint = if error.code() == Code::KeyNull { KEY_NULL_HINT } else { error.help() };
        Self(Box::new(Fields {
            state: state_of(error.code()),
            message: error.message().to_owned(),
            code: Some(error.code()),
            hint: hint.to_owned(),
            place: error.place(),
            ..Fields::default()
        }))
    }
}

impl fmt::Display for PgError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.state(), self.message())
    }
}

/// The content of a NoticeResponse.
#[derive(Clone, Debug)]
pub(crate) struct Notice {
    severity: &'static str,
    content: PgError,
}

impl Notice {
    /// Something that the user probably did not intend.
    pub fn warning(state: &'static str, text: impl Into<String>) -> Self {
        Self { severity: "WARNING", content: PgError::new(state, text) }
    }

    /// A note on a statement that has succeeded.
    pub fn info(text: impl Into<String>) -> Self {
        Self { severity: "NOTICE", content: PgError::new("00000", text) }
    }

    /// The fields of the message, by their type bytes.
    pub fn fields(&self) -> Vec<(u8, String)> {
        self.content.fields(self.severity)
    }
}

/// The number of the character at `place`, from 1. `None` if `text` has no such place.
fn position(text: &str, place: Place) -> Option<usize> {
    let mut at = Place { line: 1, column: 1 };
    // An incomplete statement fails just behind its last character.
    let mut characters = text.chars().chain([' ']).enumerate().peekable();
    while let Some((index, character)) = characters.next() {
        if at == place {
            return Some(index + 1);
        }
        at = match (character, characters.peek()) {
            ('\r', Some((_, '\n'))) => at,
            ('\r' | '\n', _) => Place { line: at.line + 1, column: 1 },
            _ => Place { column: at.column + 1, ..at },
        };
    }
    None
}

/// Drivers choose an exception by the first two characters, and pools discard a connection after 08 and 57P.
fn state_of(code: Code) -> &'static str {
    use Code as C;
    match code {
        C::OutOfRange | C::ValueOutOfRange | C::DecimalOverflow => "22003",
        C::InvalidTimestamp | C::IncorrectTimestamp | C::WrongTimestamp | C::TimestampFormat => "22007",
        C::TimestampOutOfRange => "22008",
        C::DivisionByZero => "22012",
        C::ValueTooLong => "22001",
        C::RegexSyntax => "2201B",
        C::InvalidParameters | C::ParameterValue | C::ParameterRange | C::InvalidZone => "22023",
        C::InvalidJson | C::InvalidVarbinary | C::CsvCell | C::WrongValueType => "22P02",
        C::FunctionFailed | C::DuplicateTimestamps | C::LossyTypeChange | C::RowsCollide => "22000",
        C::KeyNull => "23502",
        C::UserDisabled => "28000",
        C::AuthFailure => "28P01",
        C::TopicMustDrop | C::StreamMustDrop => "2BP01",
        C::DatabaseNotExist => "3D000",
        C::DatabaseNotSpecified => "3F000",
        C::Conflict | C::TypeChanged | C::NotLeader | C::VgroupSplit | C::BlockRolledBack => "40001",
        C::OutcomeUnknown => "40003",
        C::Syntax | C::IncompleteSql | C::InsertSyntax | C::ColumnCount | C::ResultColumns => "42601",
        C::InvalidIdentifier | C::InvalidUserName => "42602",
        C::DatabaseNameTooLong | C::TableNameTooLong | C::NameOrPasswordTooLong => "42622",
        C::ColumnExists | C::TagExists | C::TableColumnExists | C::DuplicateColumn => "42701",
        C::AmbiguousColumn => "42702",
        C::InvalidColumn | C::InvalidTag | C::ColumnNotExist | C::TagNotExist | C::TableColumnNotExist => {
            "42703"
        }
        C::DuplicateAlias => "42712",
        C::NotGroupBy | C::NotSingleGroup | C::NoAggregation | C::NestedAggregates => "42803",
        C::NotATable => "42809",
        C::FunctionNotExist | C::InvalidFunction | C::ParameterCount | C::ParameterType => "42883",
        C::TableNotExist | C::StableNotExist | C::ViewNotExist | C::TableInfo => "42P01",
        C::DatabaseExists => "42P04",
        C::TableExists | C::StableExists | C::ViewExists | C::ViewNameConflict => "42P07",
        C::OrderByPosition | C::NotSelected => "42P10",
        C::NoDiskSpace => "53100",
        C::OutOfMemory => "53200",
        C::Overloaded => "53000",
        C::TooManyColumns => "54011",
        C::Terminated => "57014",
        C::ShuttingDown => "57P01",
        C::Io | C::ColdStoreUnavailable => "58030",
        C::ColdObjectLost => "58P01",
        _ => state_of_kind(code.kind()),
    }
}

const fn state_of_kind(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Invalid => "42000",
        ErrorKind::NotFound => "42704",
        ErrorKind::Exists => "42710",
        ErrorKind::Denied => "42501",
        ErrorKind::Busy => "55006",
        ErrorKind::Unavailable => "58000",
        ErrorKind::Limit => "54000",
        ErrorKind::State => "55000",
        ErrorKind::Damaged => "XX001",
        ErrorKind::Unsupported => "0A000",
        ErrorKind::Internal => "XX000",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(error: &PgError, wanted: u8) -> Option<String> {
        error.fields("ERROR").into_iter().find_map(|(field, text)| (field == wanted).then_some(text))
    }

    #[test]
    fn an_engine_error_keeps_its_code_and_hint() {
        let error = PgError::from(Error::with(Code::TableNotExist, "z\0z"));
        let expected = [
            (b'C', "42P01"),
            (b'M', r"Table does not exist: z\0z"),
            (b'D', "Tidemark error 0x2603"),
            (b'H', "SHOW TABLES lists them"),
        ];
        for (name, text) in expected {
            assert_eq!(field(&error, name).as_deref(), Some(text));
        }
        assert_eq!(field(&error, b'P'), None);
    }

    #[test]
    fn positions_count_the_characters_of_the_whole_text() {
        let (before, statement) = ("SELECT 'é'; ", "SELECT\r\n größe,\rb\nFROM");
        for (offset, character) in statement.char_indices().filter(|(_, c)| *c != '\n') {
            let error = PgError::from(Error::of(Code::Syntax).at(Place::of(statement, offset)));
            let at: usize = field(&error.positioned(before, statement), b'P').unwrap().parse().unwrap();
            assert_eq!(before.chars().chain(statement.chars()).nth(at - 1), Some(character));
        }
        assert_eq!(position("ab", Place { line: 1, column: 3 }), Some(3));
        assert_eq!(position("ab", Place { line: 2, column: 1 }), None);
    }

    #[test]
    fn only_a_shutdown_makes_pools_discard_the_connection() {
        let ends = |code: &&Code| ["08", "57P"].iter().any(|class| state_of(**code).starts_with(class));
        assert_eq!(Vec::from_iter(Code::ALL.iter().filter(ends)), [&Code::ShuttingDown]);
    }
}
