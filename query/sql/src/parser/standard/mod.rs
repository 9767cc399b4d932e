//! The queries of standard mode, parsed by sqlparser.
//!
//! The text passes through these steps: `lexer` and `tokens` divide it, `nesting` bounds the work of parsing,
//! sqlparser builds the tree as `grammar` directs, `rewrite` binds parameters, and `analyze` collects the tables
//! and refuses what `refusals` and `usage` do not allow.
//!
//! A [`QueryTemplate`] keeps its parameters until `arguments` binds them. A [`StatementTemplate`] brings the values of
//! standard SQL to INSERT and DELETE.

mod analyze;
mod arguments;
mod chains;
mod extract;
mod grammar;
mod lexer;
mod nesting;
mod operand;
mod query_template;
mod refusals;
mod rewrite;
mod row_comparisons;
mod statement_template;
mod syntax_error;
mod tokens;
mod tree;
mod type_names;
mod usage;

use model::{Code, Error, Place, Result};
use sqlparser::ast::Query;
use sqlparser::tokenizer::TokenWithSpan;

pub use arguments::{bind_arguments, parameter_index};
pub(super) use lexer::statement_end;
pub use lexer::{Kind as LexemeKind, Lexeme, Lexer as StandardLexer};
pub use query_template::QueryTemplate;
pub use statement_template::{Inputs, StatementTemplate};
pub(super) use tokens::count_parameters;
pub use tokens::string_content;
pub use tree::{parse_tree, texts_compared_with};

use super::Parser;
use super::parameter::Parameters;
use crate::ast::{ObjectName, StandardQuery};
use grammar::Grammar;
use rewrite::Values;
use tokens::Source;

/// A query whose tree may be higher than this is parsed on a thread with a large stack.
const INLINE_HEIGHT_MAX: usize = 32;
const LARGE_STACK_BYTES: usize = 64 << 20;
/// sqlparser's own limit on recursion. It counts up to three levels where ours count one.
const RECURSION_MAX: usize = 3 * super::DEPTH_MAX;

/// Whether a statement whose first token is `first` is a query.
pub(super) fn begins_query(first: &str) -> bool {
    ["SELECT", "WITH", "VALUES", "("].iter().any(|word| first.eq_ignore_ascii_case(word))
}

impl Parser<'_> {
    /// Reads a query that takes the rest of the statement.
    pub(super) fn standard_query(&mut self) -> Result<StandardQuery> {
        if !self.at_query() {
            return Err(self.unexpected().hint("a query begins with SELECT, WITH or VALUES"));
        }
        let offset = self.peek().start;
        let values = match &self.parameters {
            Parameters::Refused => Values::Refused,
            Parameters::Unbound => Values::Unbound,
            Parameters::Kept => Values::Kept,
            Parameters::Bound { constants, .. } => Values::Bound(constants),
        };
        let (source, tokens) = tokens::read(self.sql, offset)?;
        let Parsed { query, tables } = if nesting::check(&tokens)? > INLINE_HEIGHT_MAX {
            on_large_stack(|| parse(&source, tokens, values))?
        } else {
            parse(&source, tokens, values)?
        };

        // The dialect's lexer may have divided the query differently.
        self.tokens.truncate(self.next);
        self.tokens.push(source.whole());
        self.next += 1;
        Ok(StandardQuery {
            query: *query,
            tables,
            text: self.source_from(offset).to_owned(),
            offset,
            keeps_wall_clocks: false,
            has_local_days: true,
        })
    }

    /// Refuses by name the statements of PostgreSQL and DataFusion that Tidemark does not have.
    pub(super) fn refuse_standard_statement(&self) -> Result<()> {
        match refusals::STATEMENTS.iter().find(|(words, _)| self.at_words(words)) {
            Some((words, hint)) => Err(self.unsupported(words.join(" ")).hint(*hint)),
            None => Ok(()),
        }
    }
}

/// The parts of a [`StandardQuery`] that its tree gives.
struct Parsed {
    query: Box<Query>,
    tables: Vec<ObjectName>,
}

fn parse(source: &Source<'_>, tokens: Vec<TokenWithSpan>, values: Values<'_>) -> Result<Parsed> {
    let count = tokens.len();
    let grammar = Grammar::new(nesting::reads_max(count));
    let mut parser = sqlparser::parser::Parser::new(&grammar)
        .with_recursion_limit(RECURSION_MAX)
        .with_tokens_with_locations(tokens);
    let mut query = match parser.parse_query() {
        Ok(query) if parser.index() >= count => query,
        Ok(_) => return Err(syntax_error::after_query(source, &parser, &grammar)),
        Err(error) => return Err(syntax_error::convert(&error, source, &parser, &grammar)),
    };
    let start = Some(source.place(0));
    rewrite::rewrite(&mut query, values).map_err(|error| error.or_at(start))?;
    let tables = analyze::tables(&query).map_err(|error| error.or_at(start))?;
    Ok(Parsed { query, tables })
}

/// sqlparser recurses with large frames, and builds and drops a chain of operators as a tree of that height.
fn on_large_stack<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("sql-parser".into()).stack_size(LARGE_STACK_BYTES);
        let thread = builder.spawn_scoped(scope, work).map_err(|error| {
            Error::internal("cannot start a thread to parse a deeply nested query").caused_by(error)
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn too_deep(levels_max: usize, place: Option<Place>) -> Error {
    Error::text(Code::Syntax, format!("statement is nested more than {levels_max} levels deep"))
        .or_at(place)
        .hint("use fewer nested expressions and subqueries, and shorter chains of operators")
}
