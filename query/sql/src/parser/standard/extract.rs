//! Takes the values out of a statement, and leaves text that the dialect's parsers can read.

use model::{Code, Error, Place, Result, SqlDialect};
use sqlparser::tokenizer::Token;

use super::lexer::{Kind, Lexeme, Lexer};
use super::operand::{Operand, Source, Text, is_symbol};
use super::{QueryTemplate, StatementTemplate};
use crate::binding::{PARAMETERS_MAX, SqlType, TypeName};
use crate::lexer::{self, TokenKind, with_dialect_quotes};
use crate::parser::{SQL_BYTES_MAX_LIMIT, check_length, is_insert};

/// Values of one statement that the planner has to compute, and those that one query computes.
const EXPRESSIONS_MAX: usize = 10_000;
const EXPRESSIONS_PER_QUERY: usize = 100;

impl StatementTemplate {
    /// Reads `INSERT .. VALUES` with one table clause and the values of standard SQL. `None` for any other INSERT.
    ///
    /// # Errors
    /// If the rows differ in length, an expression is invalid, or ON CONFLICT or RETURNING follows.
    pub fn of_insert(sql: &str, bytes_max: usize) -> Result<Option<Self>> {
        check_length(sql, bytes_max)?;
        let (text, mut extractor) = (Text(sql), Extractor::new(sql));
        let mut tokens = Lexer::new(sql, 0).peekable();
        let (mut head, mut end) = (Vec::new(), 0);
        while let Some(token) = tokens.next() {
            end = token.end;
            let has_group = tokens.peek().is_some_and(|next| is_symbol(next, &Token::LParen));
            if token.kind == Kind::Parameter {
                let Some(operand) = extractor.operand(&[token]) else { return Ok(None) };
                extractor.replace(token.start..token.end, "?");
                head.push(operand);
            } else if has_group && text.is_one_of(&token, &["TAGS"]) {
                let Some((tags, group_end)) = extractor.group(&mut tokens) else { return Ok(None) };
                extractor.replace(token.end..group_end, &placeholders(tags.len()));
                head.extend(tags);
            } else if has_group && text.is_one_of(&token, &["VALUES"]) {
                break;
            }
        }
        let mut rows: Vec<Vec<Operand>> = Vec::new();
        while let Some(open) = tokens.peek().copied().filter(|next| is_symbol(next, &Token::LParen)) {
            let Some((row, _)) = extractor.group(&mut tokens) else { return Ok(None) };
            if let Some(first) = rows.first().filter(|first| first.len() != row.len()) {
                let hint = format!("this row has {} values, and the first has {}", row.len(), first.len());
                return Err(Error::of(Code::ColumnCount).at(Place::of(sql, open.start)).hint(hint));
            }
            rows.push(row);
            tokens.next_if(|next| is_symbol(next, &Token::Comma));
        }
        if let Some(clause) = tokens.find(|token| token.kind != Kind::Semicolon) {
            return refuse_clause(text, &clause).map(|()| None);
        }
        let Some(width) = rows.first().map(Vec::len) else { return Ok(None) };
        extractor.replace(end..sql.len(), &placeholders(width));
        extractor.finish(head, rows, SqlDialect::Standard).map(Some)
    }

    /// Reads a statement in the dialect's grammar, and takes out only its `$n` or `?`.
    ///
    /// # Errors
    /// If it is too long or has too many parameters.
    pub fn of_parameters(sql: &str, bytes_max: usize, dialect: SqlDialect) -> Result<Self> {
        check_length(sql, bytes_max)?;
        let (mut extractor, mut row) = (Extractor::new(sql), Vec::new());
        let text = |token: &lexer::Token| sql.get(token.start..token.end).unwrap_or_default();
        let tokens = lexer::Lexer::in_dialect(sql, dialect).tokens();
        for window in tokens.windows(3) {
            let [before, token, next] = window else { continue };
            let (index, end) = match (token.kind, text(token), text(next).parse::<usize>()) {
                (TokenKind::Placeholder, ..) => (row.len(), token.end),
                (_, "$", Ok(number @ 1..)) if next.start == token.end => (number - 1, next.end),
                _ => continue,
            };
            let counts_rows = ["LIMIT", "OFFSET", "SLIMIT", "SOFFSET"]
                .iter()
                .any(|word| text(before).eq_ignore_ascii_case(word));
            extractor.parameter_count = extractor.parameter_count.max(index + 1);
            extractor.replace(token.start..end, "?");
            row.push(Operand {
                source: Source::Parameter(index),
                cast: counts_rows.then(|| TypeName::from(SqlType::Int8)),
            });
        }
        extractor.finish(Vec::new(), vec![row], dialect)
    }
}

fn placeholders(count: usize) -> String {
    format!(" ({})", vec!["?"; count].join(","))
}

/// Fails if `token` begins a clause of PostgreSQL's INSERT.
fn refuse_clause(text: Text<'_>, token: &Lexeme) -> Result<()> {
    let (clause, hint) = if text.is_one_of(token, &["ON"]) {
        (
            "ON CONFLICT",
            "remove the clause: a row replaces the one with the same timestamp and key, and is added if its timestamp differs",
        )
    } else if text.is_one_of(token, &["RETURNING"]) {
        ("RETURNING", "remove the clause, and query the rows")
    } else {
        return Ok(());
    };
    Err(Error::not_supported(clause).at(Place::of(text.0, token.start)).hint(hint))
}

/// Builds the text of a template from left to right.
struct Extractor<'a> {
    sql: Text<'a>,
    rewritten: String,
    /// The byte of `sql` up to which `rewritten` has it.
    copied: usize,
    expressions: Vec<&'a str>,
    parameter_count: usize,
}

impl<'a> Extractor<'a> {
    fn new(sql: &'a str) -> Self {
        Self {
            sql: Text(sql),
            rewritten: String::new(),
            copied: 0,
            expressions: Vec::new(),
            parameter_count: 0,
        }
    }

    fn replace(&mut self, range: std::ops::Range<usize>, with: &str) {
        self.rewritten.extend([self.sql.0.get(self.copied..range.start).unwrap_or_default(), with]);
        self.copied = range.end;
    }

    /// `None` if the tokens are no expression of standard SQL, as `today` and `now + 1s` are not.
    fn operand(&mut self, tokens: &[Lexeme]) -> Option<Operand> {
        for token in tokens {
            match token.kind {
                Kind::Parameter => {
                    self.parameter_count = self.parameter_count.max(self.sql.parameter(token)? + 1)
                }
                Kind::Illegal(_) | Kind::Semicolon => return None,
                _ if self.sql.is_one_of(token, &["TODAY"]) => return None,
                _ => {}
            }
        }
        if let Some(operand) = self.sql.operand(tokens) {
            return Some(operand);
        }
        self.expressions.push(Some(self.sql.of(tokens)).filter(|text| !text.is_empty())?);
        Some(Source::Computed(self.expressions.len() - 1).into())
    }

    /// Reads `(value, ..)`, and also returns where it ends.
    fn group(&mut self, tokens: &mut dyn Iterator<Item = Lexeme>) -> Option<(Vec<Operand>, usize)> {
        let (mut operands, mut current, mut depth) = (Vec::new(), Vec::new(), 0_usize);
        tokens.next()?;
        loop {
            let token = tokens.next()?;
            match token.kind {
                Kind::Symbol(symbol @ (Token::Comma | Token::RParen)) if depth == 0 => {
                    operands.push(self.operand(&current)?);
                    if *symbol == Token::RParen {
                        return Some((operands, token.end));
                    }
                    current.clear();
                    continue;
                }
                Kind::Symbol(Token::LParen | Token::LBracket) => depth += 1,
                Kind::Symbol(Token::RParen | Token::RBracket) => depth = depth.checked_sub(1)?,
                _ => {}
            }
            current.push(token);
        }
    }

    fn finish(
        mut self,
        head: Vec<Operand>,
        rows: Vec<Vec<Operand>>,
        dialect: SqlDialect,
    ) -> Result<StatementTemplate> {
        let (end, parameter_count) = (self.sql.0.len(), self.parameter_count);
        if parameter_count > PARAMETERS_MAX {
            let detail = format_args!("parameters={parameter_count} parameters_max={PARAMETERS_MAX}");
            return Err(Error::with(Code::ParameterCount, detail).hint("divide the statement"));
        }
        if self.expressions.len() > EXPRESSIONS_MAX {
            return Err(Error::not_supported(format_args!("more than {EXPRESSIONS_MAX} computed values"))
                .hint("write literals, or use INSERT .. SELECT"));
        }
        let mut queries = Vec::new();
        for expressions in self.expressions.chunks(EXPRESSIONS_PER_QUERY) {
            // In parentheses, each is one column and has no alias.
            let sql = format!("SELECT ({})", expressions.join("), ("));
            queries.extend(
                QueryTemplate::parse(&sql, SQL_BYTES_MAX_LIMIT).map_err(|error| error.with_place(None))?,
            );
        }
        self.replace(end..end, "");
        let text = match is_insert(&self.rewritten) {
            true => with_dialect_quotes(&self.rewritten, dialect).into_owned(),
            false => self.rewritten,
        };
        Ok(StatementTemplate { text, dialect, head, rows, queries, parameter_count })
    }
}
