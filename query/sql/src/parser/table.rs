//! CREATE, ALTER and DROP of tables and super tables.

use std::collections::BTreeSet;

use model::limits::{check_columns, check_tags};
use model::{Code, ColumnStorage, Compression, DataType, Encoding, Error, Level, Result, check_key_type};

use super::no_effect::NoEffect;
use super::postgres_table::{GUESSED_KEY_COMMENT, MAY_GET_KEY_COMMENT, Spelling};
use super::types::TypePlace;
use super::unsupported::{NO_HYPERTABLES, NO_NORMAL_TAGS, NO_RENAME, NO_VIRTUAL_TABLES};
use super::{NameKind, Parser, check_name, is_system_database};
use crate::ast::{
    AlterTable, ColumnSpec, CreateChild, DropTable, ObjectName, Statement, TableOptions, TagLiteral,
};
use crate::lexer::{TokenKind, dialect_literal, unquote_text};

const COMMENT_BYTES_MAX: usize = 1_024;

/// A column as written, before the checks on the table as a whole.
pub(super) struct Written {
    pub name: String,
    pub data_type: DataType,
    storage: ColumnStorage,
    pub is_key: bool,
    pub spelling: Spelling,
}

impl Written {
    fn named(&self) -> (&str, DataType) {
        (&self.name, self.data_type)
    }
}

impl Parser<'_> {
    pub(super) fn create_stable(&mut self) -> Result<Statement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.new_table_name()?;
        let columns = self.column_list()?;
        let needed = "a super table needs at least one tag, as in TAGS (site INT)";
        self.expect_word("TAGS").map_err(|e| e.hint(needed))?;
        self.stable_tail(if_not_exists, name, columns)
    }

    /// A normal table, a super table (TAGS behind the columns), or children (USING).
    pub(super) fn create_table(&mut self) -> Result<Statement> {
        let start = self.next;
        let if_not_exists = self.if_not_exists()?;
        if self.at_word("USING") {
            return Err(self
                .unsupported("CREATE TABLE USING .. FILE")
                .hint("list the tables in the statement, or use `tidemark import`"));
        }
        let name = self.new_table_name()?;
        if self.at_word("USING") {
            self.next = start;
            return self.create_children();
        }
        if self.is_standard() {
            self.refuse_word("AS", "CREATE TABLE .. AS", "create the table, then use INSERT INTO .. SELECT")?;
        }
        let columns = self.column_list()?;
        if self.take_word("TAGS") {
            return self.stable_tail(if_not_exists, name, columns);
        }
        if self.is_standard() {
            // TimescaleDB's newer spelling of `create_hypertable`.
            self.refuse_word("WITH", "CREATE TABLE .. WITH", NO_HYPERTABLES)?;
        }
        self.remark_on_not_null(&columns);
        let is_key_guessed = columns.iter().any(|column| column.spelling.is_guessed_key);
        let columns = Self::check_columns(columns, None)?.0;
        let mut options = self.table_options(false)?;
        if is_key_guessed {
            let comment = match options.comment.take() {
                Some(own) if own.ends_with(GUESSED_KEY_COMMENT) => own,
                Some(own) if !own.is_empty() => {
                    format!("{own}; {MAY_GET_KEY_COMMENT}; {GUESSED_KEY_COMMENT}")
                }
                _ => format!("{MAY_GET_KEY_COMMENT}; {GUESSED_KEY_COMMENT}"),
            };
            if comment.len() > COMMENT_BYTES_MAX {
                return Err(Error::of(Code::CommentTooLong).hint("shorten it, or declare a primary key"));
            }
            options.comment = Some(comment);
        }
        Ok(Statement::CreateTable { if_not_exists, name, columns, options })
    }

    fn stable_tail(
        &mut self,
        if_not_exists: bool,
        name: ObjectName,
        columns: Vec<Written>,
    ) -> Result<Statement> {
        self.expect(TokenKind::LeftParen)?;
        let tags = self.comma_separated(|p| p.column(TypePlace::Tag))?;
        self.expect(TokenKind::RightParen)?;
        self.refuse_word("BASE", "BASE ON", NO_VIRTUAL_TABLES)?;
        self.remark_on_not_null(&columns);
        self.remark_on_not_null(&tags);
        let (columns, tags) = Self::check_columns(columns, Some(tags))?;
        let options = self.table_options(true)?;
        Ok(Statement::CreateStable { if_not_exists, name, columns, tags, options })
    }

    fn new_table_name(&mut self) -> Result<ObjectName> {
        let name = self.object_name(NameKind::Table)?;
        match &name.database {
            Some(database) if is_system_database(database) => Err(Error::text(
                Code::InvalidOperation,
                format!("Cannot create table of system database: `{database}`.`{}`", name.name),
            )),
            _ => Ok(name),
        }
    }

    fn column_list(&mut self) -> Result<Vec<Written>> {
        let mut keys = Vec::new();
        self.expect(TokenKind::LeftParen)?;
        let items = self.comma_separated(|p| match p.take_table_constraint(&mut keys)? {
            true => Ok(None),
            false => p.column(TypePlace::Column).map(Some),
        })?;
        self.expect(TokenKind::RightParen)?;
        let mut columns = Vec::from_iter(items.into_iter().flatten());
        if self.is_standard() {
            self.arrange_columns(&mut columns, &keys)?;
        }
        Ok(columns)
    }

    fn column(&mut self, place: TypePlace) -> Result<Written> {
        let name = self.column_name()?;
        let spelling = self.spelling();
        let data_type = self.written_type(place)?;
        let mut written =
            Written { name, data_type, storage: ColumnStorage::default(), is_key: false, spelling };
        self.column_constraints(&mut written)?;
        if place == TypePlace::Column {
            written.is_key = self.key_words();
            written.storage = self.storage_options()?;
            written.storage.check(data_type)?;
            self.ignore_storage(&written.storage, &ColumnStorage::default_of(data_type));
            // The server that wrote a statement may have put the words last.
            written.is_key |= self.key_words();
            self.column_constraints(&mut written)?;
        } else if self.at(TokenKind::Eq) {
            return Err(self.unsupported("tags on a normal table").hint(NO_NORMAL_TAGS));
        }
        self.refuse_word("FROM", "a reference to another table's column", NO_VIRTUAL_TABLES)?;
        Ok(written)
    }

    fn key_words(&mut self) -> bool {
        self.take_words(&["PRIMARY", "KEY"]) || self.take_words(&["COMPOSITE", "KEY"])
    }

    /// ENCODE, COMPRESS, LEVEL.
    fn storage_options(&mut self) -> Result<ColumnStorage> {
        let mut storage = ColumnStorage::default();
        loop {
            if self.take_word("ENCODE") {
                let text = self.string()?;
                let bad = || Error::text(Code::InvalidEncoding, format!("Invalid encode param: {text}"));
                storage.encoding = Some(Encoding::parse(&text).ok_or_else(bad)?);
            } else if self.take_word("COMPRESS") {
                let text = self.string()?;
                let bad = || Error::text(Code::InvalidCompression, format!("Invalid compress param: {text}"));
                storage.compression = Some(Compression::parse(&text).ok_or_else(bad)?);
            } else if self.take_word("LEVEL") {
                let text = self.string()?;
                let word = match text.to_ascii_lowercase().as_str() {
                    "h" => "high",
                    "m" => "medium",
                    "l" => "low",
                    _ => &text,
                };
                let bad =
                    || Error::text(Code::InvalidCompression, format!("Invalid compress level param: {text}"));
                storage.level = Some(Level::parse(word).ok_or_else(bad)?);
            } else {
                return Ok(storage);
            }
        }
    }

    /// Notes each option of `storage` that differs from `default`, which SHOW CREATE TABLE prints.
    fn ignore_storage(&mut self, storage: &ColumnStorage, default: &ColumnStorage) {
        for (option, differs) in [
            ("ENCODE", storage.encoding.is_some() && storage.encoding != default.encoding),
            ("COMPRESS", storage.compression.is_some() && storage.compression != default.compression),
            ("LEVEL", storage.level.is_some() && storage.level != default.level),
        ] {
            if differs {
                self.ignore(option, NoEffect::FileFormat);
            }
        }
    }

    /// The rules on a definition as a whole that need no catalogue.
    fn check_columns(
        columns: Vec<Written>,
        tags: Option<Vec<Written>>,
    ) -> Result<(Vec<ColumnSpec>, Vec<ColumnSpec>)> {
        if columns.first().is_none_or(|c| c.data_type != DataType::Timestamp) {
            return Err(Error::of(Code::FirstColumn));
        }
        if columns.iter().any(|c| c.data_type == DataType::Json) {
            return Err(Error::of(Code::OnlyTagJson));
        }
        if columns.len() < 2 {
            return Err(Error::of(Code::ColumnCount).hint("a table needs at least two columns"));
        }
        if columns.iter().enumerate().any(|(at, column)| column.is_key && at != 1) {
            return Err(Error::of(Code::KeyPosition));
        }
        if let Some(key) = columns.iter().find(|column| column.is_key) {
            check_key_type(key.data_type)?;
        }
        if let Some(tags) = &tags
            && tags.len() > 1
            && tags.iter().any(|t| t.data_type == DataType::Json)
        {
            return Err(Error::of(Code::JsonTagOnly));
        }
        let mut names: Vec<&str> =
            columns.iter().chain(tags.iter().flatten()).map(|c| c.name.as_str()).collect();
        names.sort_unstable();
        if let Some(twice) = names.windows(2).find(|pair| pair.first() == pair.last()) {
            let name = twice.first().copied().unwrap_or_default();
            return Err(Error::of(Code::DuplicateColumn).hint(format!("{name} is named twice")));
        }
        check_columns(columns.iter().map(Written::named), None)?;
        if let Some(tags) = &tags {
            check_tags(tags.iter().map(Written::named), None)?;
        }
        let specs = |list: Vec<Written>| -> Vec<ColumnSpec> { list.into_iter().map(spec).collect() };
        Ok((specs(columns), tags.map(specs).unwrap_or_default()))
    }

    fn table_options(&mut self, stable: bool) -> Result<TableOptions> {
        let mut options = TableOptions::default();
        loop {
            if self.take_word("COMMENT") {
                options.comment = Some(self.comment()?);
            } else if self.take_word("TTL") {
                options.ttl_days = Some(self.ttl(stable)?);
            } else if self.take_word("SMA") {
                self.expect(TokenKind::LeftParen)?;
                self.comma_separated(|p| p.name(NameKind::Column))?;
                self.expect(TokenKind::RightParen)?;
                self.ignore("SMA", NoEffect::FileFormat);
            } else if self.take_word("ROLLUP") {
                self.ignore("ROLLUP", NoEffect::Rollup);
                self.expect(TokenKind::LeftParen)?;
                self.expect(TokenKind::Word)?;
                self.expect(TokenKind::RightParen)?;
            } else if let Some(option) =
                ["MAX_DELAY", "WATERMARK", "DELETE_MARK"].into_iter().find(|w| self.take_word(w))
            {
                self.ignore(option, NoEffect::Rollup);
                self.comma_separated(|p| p.expect(TokenKind::Duration))?;
            } else if self.take_word("KEEP") {
                options.keep_minutes = Some(self.minutes()?);
            } else if self.at_word("VIRTUAL") {
                let token = self.bump();
                if self.integer()? != 0 {
                    return Err(self.unsupported_at("VIRTUAL tables", token).hint(NO_VIRTUAL_TABLES));
                }
            } else {
                return Ok(options);
            }
        }
    }

    fn comment(&mut self) -> Result<String> {
        let comment = self.string()?;
        if comment.len() > COMMENT_BYTES_MAX {
            return Err(Error::of(Code::CommentTooLong));
        }
        Ok(comment)
    }

    fn ttl(&mut self, stable: bool) -> Result<u32> {
        let days = self.integer()?;
        if stable {
            let text =
                "Only supported for create non-super table in databases configured with the 'TTL' option";
            return Err(Error::text(Code::InvalidTableOption, text));
        }
        if days > 0 {
            self.ignore("TTL", NoEffect::Ttl);
        }
        u32::try_from(days).ok().filter(|&d| i32::try_from(d).is_ok()).ok_or_else(|| {
            let text = format!("Invalid table option ttl: {days}, valid range: [0, {}]", i32::MAX);
            Error::text(Code::InvalidTableOption, text)
        })
    }

    fn create_children(&mut self) -> Result<Statement> {
        let mut children = Vec::new();
        loop {
            let if_not_exists = self.if_not_exists()?;
            let name = self.new_table_name()?;
            self.expect_word("USING")?;
            let stable = self.object_name(NameKind::Table)?;
            let tag_names = if self.take(TokenKind::LeftParen) {
                let names = self.comma_separated(|p| p.name(NameKind::Column))?;
                self.expect(TokenKind::RightParen)?;
                Some(names)
            } else {
                None
            };
            self.expect_word("TAGS")?;
            self.expect(TokenKind::LeftParen)?;
            let values = self.comma_separated(Self::tag_literal)?;
            self.expect(TokenKind::RightParen)?;
            let options = self.table_options(false)?;
            let (tag_names, values) = without_repeated_tags(tag_names, values);
            children.push(CreateChild { if_not_exists, name, stable, tag_names, values, options });
            if !self.at_name() && !self.at_word("IF") {
                return Ok(Statement::CreateChildren(children));
            }
        }
    }

    /// A constant, optionally `± duration`.
    pub(super) fn tag_literal(&mut self) -> Result<TagLiteral> {
        let start = self.peek();
        let signed = self.take(TokenKind::Minus) || self.take(TokenKind::Plus);
        let token = self.peek();
        match token.kind {
            TokenKind::Integer | TokenKind::Float | TokenKind::Radix => {}
            TokenKind::Text if !signed => {}
            TokenKind::Word if !signed => {
                let word = self.text_of(token).to_ascii_lowercase();
                if !matches!(word.as_str(), "null" | "true" | "false" | "now" | "today") {
                    return Err(self.unexpected());
                }
            }
            _ => return Err(self.unexpected()),
        }
        self.bump();
        if token.kind == TokenKind::Word && self.take(TokenKind::LeftParen) {
            self.expect(TokenKind::RightParen)?;
        }
        if self.take(TokenKind::Plus) || self.take(TokenKind::Minus) {
            self.expect(TokenKind::Duration)?;
        } else if token.kind == TokenKind::Text {
            let source = dialect_literal(self.text_of(token), self.dialect);
            let hex = super::expr::is_hex_text(&source);
            return Ok(TagLiteral { text: unquote_text(&source).into_owned(), quoted: true, hex });
        }
        Ok(TagLiteral { text: self.source_from(start.start).to_owned(), quoted: false, hex: false })
    }

    pub(super) fn drop_tables(&mut self) -> Result<Statement> {
        let mut tables = self.comma_separated(|p| {
            Ok(DropTable {
                if_exists: p.if_exists()?,
                name: p.object_name(NameKind::Table)?,
                cascades: false,
            })
        })?;
        // In PostgreSQL, one IF EXISTS covers the list.
        let covers_all = self.is_standard() && tables.first().is_some_and(|table| table.if_exists);
        let cascades = self.cascades();
        for table in &mut tables {
            table.if_exists |= covers_all;
            table.cascades = cascades;
        }
        Ok(Statement::DropTables(tables))
    }

    /// `[CASCADE | RESTRICT]` at the end of a DROP.
    pub(super) fn cascades(&mut self) -> bool {
        !self.take_word("RESTRICT") && self.take_word("CASCADE")
    }

    pub(super) fn alter_table(&mut self, stable: bool) -> Result<Statement> {
        self.refuse_if_exists()?;
        let name = self.object_name(NameKind::Table)?;
        if !stable && self.take_words(&["SET", "TAG"]) {
            return self.set_tags(name);
        }
        let change = self.table_change(stable)?;
        Ok(Statement::AlterTable { stable, name, change })
    }

    fn refuse_if_exists(&self) -> Result<()> {
        match self.at_words(&["IF", "EXISTS"]) {
            true => Err(self.unsupported("IF EXISTS in ALTER TABLE").hint("leave it out")),
            false => Ok(()),
        }
    }

    /// `ADD COLUMN`. Standard mode may leave out the second word.
    fn take_add_column(&mut self) -> bool {
        let others = ["TAG", "BASE", "CONSTRAINT", "PRIMARY", "UNIQUE", "FOREIGN", "CHECK"];
        let adds_other = others.iter().any(|word| self.is_word(self.peek_at(1), word));
        self.take_words(&["ADD", "COLUMN"]) || (self.is_standard() && !adds_other && self.take_word("ADD"))
    }

    /// `name [TO] name`.
    fn renaming(&mut self) -> Result<(String, String)> {
        let name = self.name(NameKind::Column)?;
        self.take_word("TO");
        Ok((name, self.name(NameKind::Column)?))
    }

    /// What follows `ALTER COLUMN`.
    fn alter_column(&mut self) -> Result<AlterTable> {
        let name = self.name(NameKind::Column)?;
        if self.take_word("TYPE") || self.take_words(&["SET", "DATA", "TYPE"]) {
            return Ok(AlterTable::ModifyColumn { name, data_type: self.new_type(TypePlace::Column)? });
        }
        Err(match self.is_standard() {
            true => {
                self.unsupported("this change of a column").hint("only ALTER COLUMN .. TYPE is supported")
            }
            false => self.unsupported("a reference to another table's column").hint(NO_VIRTUAL_TABLES),
        })
    }

    fn table_change(&mut self, stable: bool) -> Result<AlterTable> {
        if self.take_add_column() {
            return self.add_columns();
        }
        if self.take_words(&["ADD", "TAG"]) {
            return self.added(TypePlace::Tag).map(AlterTable::AddTag);
        }
        if self.take_words(&["DROP", "COLUMN"]) {
            self.refuse_if_exists()?;
            return self.name(NameKind::Column).map(AlterTable::DropColumn);
        }
        if self.take_words(&["DROP", "TAG"]) {
            return self.name(NameKind::Column).map(AlterTable::DropTag);
        }
        if self.take_words(&["MODIFY", "COLUMN"]) {
            let name = self.name(NameKind::Column)?;
            if ["ENCODE", "COMPRESS", "LEVEL"].iter().any(|w| self.at_word(w)) {
                let storage = self.storage_options()?;
                // The column's type is not known here, so no value counts as its default.
                self.ignore_storage(&storage, &ColumnStorage::default());
                return Ok(AlterTable::ModifyStorage { name, storage });
            }
            return Ok(AlterTable::ModifyColumn { name, data_type: self.new_type(TypePlace::Column)? });
        }
        if self.take_words(&["MODIFY", "TAG"]) {
            let name = self.name(NameKind::Column)?;
            return Ok(AlterTable::ModifyTag { name, data_type: self.new_type(TypePlace::Tag)? });
        }
        if self.take_words(&["RENAME", "COLUMN"]) {
            let (name, new_name) = self.renaming()?;
            if stable {
                let text = "Rename column only available for normal table";
                return Err(
                    Error::text(Code::InvalidAlter, text).hint("add a column, or use an alias in a view")
                );
            }
            return Ok(AlterTable::RenameColumn { name, new_name });
        }
        if self.at_words(&["RENAME", "TO"]) {
            return Err(self.unsupported("ALTER TABLE .. RENAME TO").hint(NO_RENAME));
        }
        if self.take_words(&["RENAME", "TAG"]) {
            let (name, new_name) = self.renaming()?;
            return Ok(AlterTable::RenameTag { name, new_name });
        }
        if self.at_words(&["ADD", "BASE"]) || self.at_words(&["DROP", "BASE"]) {
            return Err(self.unsupported("BASE ON").hint(NO_VIRTUAL_TABLES));
        }
        if self.take_word("ALTER") {
            self.take_word("COLUMN");
            return self.alter_column();
        }
        if self.at_word("COMMENT") || self.at_word("TTL") || self.at_word("KEEP") {
            return self.table_options(stable).map(AlterTable::Options);
        }
        let changes = match stable {
            true => "ADD, DROP, MODIFY or RENAME, then COLUMN or TAG; COMMENT; KEEP",
            false => "ADD, DROP, MODIFY or RENAME, then COLUMN; SET TAG; COMMENT; KEEP; TTL",
        };
        Err(self.unexpected().hint(format!("expected one of: {changes}")))
    }

    /// `[IF NOT EXISTS] column`. In standard mode, `, ADD COLUMN` can begin more of them.
    fn add_columns(&mut self) -> Result<AlterTable> {
        let (mut columns, mut optional) = (Vec::new(), Vec::new());
        loop {
            let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
            let column = self.added(TypePlace::Column)?;
            let is_last = !(self.is_standard() && self.take(TokenKind::Comma));
            if is_last && columns.is_empty() && !if_not_exists {
                return Ok(AlterTable::AddColumn(column));
            }
            optional.extend(if_not_exists.then(|| column.name.clone()));
            columns.push(column);
            if is_last {
                return Ok(AlterTable::AddColumns { columns, optional });
            }
            if !self.take_add_column() {
                return Err(self.unexpected());
            }
        }
    }

    fn added(&mut self, place: TypePlace) -> Result<ColumnSpec> {
        let written = self.column(place)?;
        self.remark_on_not_null(std::slice::from_ref(&written));
        check_json(place, written.data_type)?;
        if written.is_key {
            return Err(Error::of(Code::KeyChange));
        }
        Ok(spec(written))
    }

    fn new_type(&mut self, place: TypePlace) -> Result<DataType> {
        let data_type = self.written_type(place)?;
        check_json(place, data_type)?;
        Ok(data_type)
    }
}

/// A JSON tag comes with its super table, alone, and no column is JSON.
fn check_json(place: TypePlace, data_type: DataType) -> Result<()> {
    match (data_type, place) {
        (DataType::Json, TypePlace::Tag) => Err(Error::of(Code::JsonTagOnly)),
        (DataType::Json, _) => Err(Error::of(Code::OnlyTagJson)),
        _ => Ok(()),
    }
}

/// Builds CREATE TABLE, or CREATE STABLE if there are tags, with the checks of a parsed statement.
///
/// # Errors
/// If a name or the definition as a whole is invalid.
pub fn create_table(
    name: ObjectName,
    columns: Vec<ColumnSpec>,
    tags: Vec<ColumnSpec>,
    if_not_exists: bool,
) -> Result<Statement> {
    check_name(&name.name, NameKind::Table)?;
    let written = |specs: Vec<ColumnSpec>| {
        let columns =
            specs.into_iter().map(|ColumnSpec { name, data_type, encoding, compression, level, is_key }| {
                check_name(&name, NameKind::Column)?;
                Ok(Written {
                    name,
                    data_type,
                    storage: ColumnStorage { encoding, compression, level },
                    is_key,
                    spelling: Spelling::default(),
                })
            });
        columns.collect::<Result<Vec<_>>>()
    };
    let tags = Some(written(tags)?).filter(|tags| !tags.is_empty());
    let (columns, tags) = Parser::check_columns(written(columns)?, tags)?;
    let options = TableOptions::default();
    Ok(if tags.is_empty() {
        Statement::CreateTable { if_not_exists, name, columns, options }
    } else {
        Statement::CreateStable { if_not_exists, name, columns, tags, options }
    })
}

fn spec(written: Written) -> ColumnSpec {
    ColumnSpec {
        data_type: written.data_type,
        name: written.name,
        encoding: written.storage.encoding,
        compression: written.storage.compression,
        level: written.storage.level,
        is_key: written.is_key,
    }
}

/// Keeps only the first value of a tag that is named twice. Lists of different lengths are left for the caller to refuse.
fn without_repeated_tags(
    names: Option<Vec<String>>,
    values: Vec<TagLiteral>,
) -> (Option<Vec<String>>, Vec<TagLiteral>) {
    match names {
        Some(names) if names.len() == values.len() => {
            let mut seen = BTreeSet::new();
            let (names, values) =
                names.into_iter().zip(values).filter(|(name, _)| seen.insert(name.clone())).unzip();
            (Some(names), values)
        }
        names => (names, values),
    }
}
