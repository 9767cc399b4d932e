//! Converts the lexer's tokens to sqlparser's, and numbers the parameters.

use model::{Code, Error, Place, Result};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer};

use super::lexer::{Kind, Lexeme, Lexer};
use crate::lexer::{TokenKind, fold, unquote_name};
use crate::parser::{NEAR_BYTES_MAX, clip};

/// Tokens in one query. Bounds the memory of its tree whatever the limit on the length of a statement is.
const TOKENS_MAX: usize = 1_000_000;

/// The custom operators that stand for these words until the tree is rewritten.
pub(super) const DISTINCT_FROM: &str = "IS DISTINCT FROM";
const NOT_DISTINCT_FROM: &str = "IS NOT DISTINCT FROM";

/// Words that sqlparser gives a meaning in every dialect, for the syntax of other databases or for changing data.
/// Here they are ordinary names.
const NOT_KEYWORDS: &[Keyword] = {
    use Keyword::*;
    &[
        CLUSTER,
        CONNECT,
        CONVERT,
        DELETE,
        DISTRIBUTE,
        DIV,
        FORMAT,
        GLOBAL,
        INSERT,
        JSON_TABLE,
        MATCH,
        MATCH_RECOGNIZE,
        MEMBER,
        MERGE,
        MINUS,
        OPEN,
        OPENJSON,
        OPERATOR,
        OUTPUT,
        PIVOT,
        PREWHERE,
        REGEXP,
        RLIKE,
        SAMPLE,
        SETTINGS,
        SORT,
        START,
        STRAIGHT_JOIN,
        TOP,
        UNPIVOT,
        UPDATE,
        VALUE,
        VIEW,
        XMLTABLE,
        XOR,
    ]
};

/// The text of a query's tokens, by their index.
pub(super) struct Source<'a> {
    sql: &'a str,
    lexemes: Vec<Lexeme>,
}

impl<'a> Source<'a> {
    /// The text of a token. Empty after the last one.
    pub(super) fn text(&self, index: usize) -> &'a str {
        self.lexemes.get(index).and_then(|lexeme| self.sql.get(lexeme.start..lexeme.end)).unwrap_or_default()
    }

    /// Where a token starts, or else where the query ends.
    pub(super) fn place(&self, index: usize) -> Place {
        Place::of(self.sql, self.lexemes.get(index).map_or(self.whole().end, |lexeme| lexeme.start))
    }

    /// The whole query as one token.
    pub(super) fn whole(&self) -> crate::lexer::Token {
        let start = self.lexemes.first().map_or(0, |lexeme| lexeme.start);
        let end = self.lexemes.last().map_or(0, |lexeme| lexeme.end);
        crate::lexer::Token { kind: TokenKind::Text, start, end }
    }

    /// The syntax error at a token, with the dialect's codes and messages.
    pub(super) fn unexpected(&self, index: usize) -> Error {
        match self.lexemes.get(index) {
            Some(lexeme) => syntax_error(self.sql, *lexeme),
            None => Error::of(Code::IncompleteSql).at(self.place(index)).hint("the statement ends too early"),
        }
    }
}

fn syntax_error(sql: &str, lexeme: Lexeme) -> Error {
    let rest = clip(sql.get(lexeme.start..).unwrap_or_default(), NEAR_BYTES_MAX);
    let text = match lexeme.kind {
        Kind::Illegal(_) => format!("unrecognized token: \"{}\"", clip(rest, lexeme.end - lexeme.start)),
        _ => format!("syntax error near \"{}\"", fold(rest).trim_end()),
    };
    Error::text(Code::Syntax, text).at(Place::of(sql, lexeme.start))
}

/// Reads the query from byte `start` to the end of `sql`. Spans are places in all of `sql`.
pub(super) fn read(sql: &str, start: usize) -> Result<(Source<'_>, Vec<TokenWithSpan>)> {
    let (mut lexemes, mut tokens) = (Vec::<Lexeme>::new(), Vec::new());
    let mut numbering = Numbering::default();
    let mut locator = Locator { sql, offset: 0, place: Place { line: 1, column: 1 } };
    let mut has_ended = false;
    for lexeme in Lexer::new(sql, start) {
        if lexeme.kind == Kind::Semicolon {
            has_ended = true;
            continue;
        }
        let refuse = |hint| syntax_error(sql, lexeme).hint(hint);
        if has_ended {
            return Err(refuse("one statement at a time"));
        }
        if lexemes.len() == TOKENS_MAX {
            return Err(Error::with(Code::SqlTooLong, format_args!("more than {TOKENS_MAX} tokens"))
                .hint("store long lists in a table and join it"));
        }
        // sqlparser would read the second string as an alias.
        if lexeme.kind == Kind::Text && lexemes.last().is_some_and(|last| last.kind == Kind::Text) {
            return Err(refuse("separate strings with a comma, or join them with ||"));
        }
        let text = sql.get(lexeme.start..lexeme.end).unwrap_or_default();
        let token = convert(lexeme.kind, text, &mut numbering).map_err(refuse)?;
        let span = Span::new(locator.advance(lexeme.start), locator.advance(lexeme.end));
        tokens.push(TokenWithSpan { token, span });
        lexemes.push(lexeme);
        merge_distinct_from(&mut tokens);
        lexemes.truncate(tokens.len());
        if let Some(last) = lexemes.last_mut() {
            last.end = lexeme.end;
        }
    }
    Ok((Source { sql, lexemes }, tokens))
}

/// Makes one operator of a final `IS [NOT] DISTINCT FROM`. sqlparser would read `a IS DISTINCT FROM b AND c` as
/// `a IS DISTINCT FROM (b AND c)`.
fn merge_distinct_from(tokens: &mut Vec<TokenWithSpan>) {
    use Keyword::{DISTINCT, FROM, IS, NOT};
    let forms: [(&[Keyword], _); 2] =
        [(&[IS, DISTINCT, FROM], DISTINCT_FROM), (&[IS, NOT, DISTINCT, FROM], NOT_DISTINCT_FROM)];
    for (words, operator) in forms {
        let start = tokens.len().saturating_sub(words.len());
        if let Some(tail) = tokens.get_mut(start..)
            && tail.iter().map(|token| keyword(&token.token)).eq(words.iter().copied())
            && let Some(first) = tail.first_mut()
        {
            first.token = Token::CustomBinaryOperator(operator.to_owned());
            tokens.truncate(start + 1);
        }
    }
}

/// The keyword that a token is, if any.
pub(super) fn keyword(token: &Token) -> Keyword {
    match token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// The number of values that a query takes: the number of `?`, or the highest n of `$n`.
pub(in crate::parser) fn count_parameters(sql: &str) -> Result<usize> {
    let mut numbering = Numbering::default();
    for lexeme in Lexer::new(sql, 0).filter(|lexeme| lexeme.kind == Kind::Parameter) {
        let text = sql.get(lexeme.start..lexeme.end).unwrap_or_default();
        numbering.number(text).map_err(|hint| syntax_error(sql, lexeme).hint(hint))?;
    }
    Ok(numbering.highest)
}

/// The error is a hint.
fn convert(kind: Kind, text: &str, numbering: &mut Numbering) -> Result<Token, &'static str> {
    Ok(match kind {
        Kind::Word => match Token::make_word(text, None) {
            Token::Word(mut word) if NOT_KEYWORDS.contains(&word.keyword) => {
                word.keyword = Keyword::NoKeyword;
                Token::Word(word)
            }
            word => word,
        },
        Kind::QuotedName if text == "\"\"" => return Err("a name cannot be empty; write a string as ''"),
        Kind::QuotedName => Token::make_word(&unquote_name(text), Some('"')),
        Kind::Text => {
            Token::SingleQuotedString(text.get(1..text.len() - 1).unwrap_or_default().replace("''", "'"))
        }
        Kind::SpecialText => special_text(text).ok_or("the string has an invalid escape sequence")?,
        Kind::Number => Token::Number(text.replace('_', ""), false),
        Kind::Parameter => Token::Placeholder(format!("${}", numbering.number(text)?)),
        Kind::Symbol(token) => token.clone(),
        Kind::Semicolon => Token::SemiColon,
        Kind::Illegal(hint) => return Err(hint),
    })
}

/// The content of the string `token` of standard mode. `None` for other tokens, `X'..'` and invalid escapes.
#[must_use]
pub fn string_content(kind: Kind, token: &str) -> Option<String> {
    match convert(kind, token, &mut Numbering::default()) {
        Ok(Token::SingleQuotedString(text)) => Some(text),
        _ => None,
    }
}

/// Every form of string but the hexadecimal one becomes an ordinary string.
pub(super) fn special_text(text: &str) -> Option<Token> {
    if let Some(rest) = text.strip_prefix('$') {
        let tag_length = rest.find('$')? + 2;
        return Some(Token::SingleQuotedString(text.get(tag_length..text.len() - tag_length)?.to_owned()));
    }
    let [token] = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().ok()?.try_into().ok()?;
    match token {
        Token::EscapedStringLiteral(text)
        | Token::NationalStringLiteral(text)
        | Token::UnicodeStringLiteral(text) => Some(Token::SingleQuotedString(text)),
        Token::HexStringLiteral(digits) => {
            digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then_some(Token::HexStringLiteral(digits))
        }
        _ => None,
    }
}

/// Gives each parameter its number, starting at 1.
#[derive(Default)]
struct Numbering {
    highest: usize,
    uses_question_marks: Option<bool>,
}

impl Numbering {
    /// The error is a hint.
    fn number(&mut self, text: &str) -> Result<usize, &'static str> {
        let digits = text.strip_prefix('$');
        if *self.uses_question_marks.get_or_insert(digits.is_none()) != digits.is_none() {
            return Err("write all parameters as ?, or all as $1, $2 and so on");
        }
        let number =
            digits.map_or(self.highest.saturating_add(1), |digits| digits.parse().unwrap_or(usize::MAX));
        if number == 0 {
            return Err("the first parameter is $1");
        }
        self.highest = self.highest.max(number);
        Ok(number)
    }
}

/// Converts ascending byte offsets to lines and columns in one pass.
struct Locator<'a> {
    sql: &'a str,
    offset: usize,
    place: Place,
}

impl Locator<'_> {
    fn advance(&mut self, offset: usize) -> Location {
        let between = self.sql.get(self.offset..offset).unwrap_or_default();
        self.place = Place::of(between, between.len()).in_whole(self.place);
        self.offset = offset;
        Location { line: self.place.line.into(), column: self.place.column.into() }
    }
}
