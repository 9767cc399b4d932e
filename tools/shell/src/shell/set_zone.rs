//! Refuses a bare offset in SET TIMEZONE. The server reads `'+08:00'` there as west of UTC, and `--tz` as east.

use model::{Code, Error, Result, SqlDialect, Zone};
use sql::ast::Statement;
use sql::lexer::{Lexer, TokenKind};
use sql::parser::{ParseOptions, parse_with};

use super::split::first_word;

/// Fails if `statement` sets an offset other than zero that does not begin with `UTC`.
pub(super) fn check(statement: &str, dialect: SqlDialect) -> Result<()> {
    let options = ParseOptions { dialect, ..ParseOptions::default() };
    let sets_offset = first_word(statement).eq_ignore_ascii_case("set")
        && matches!(
            parse_with(statement, &options),
            Ok(Statement::SetZone(Some(Zone::Fixed(seconds)))) if seconds != 0
        );
    if !sets_offset {
        return Ok(());
    }
    let tokens = Lexer::in_dialect(statement, dialect).tokens();
    let value = tokens.iter().rfind(|token| !matches!(token.kind, TokenKind::End | TokenKind::Semicolon));
    match value.and_then(|token| statement.get(token.start..token.end)) {
        Some(value) if !value.to_ascii_uppercase().contains("UTC") => {
            Err(Error::text(Code::InvalidZone, format!("the offset {value} can mean east or west of UTC"))
                .hint("write a name such as 'Asia/Shanghai', or pass the offset to --tz, where + is east"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bare_offsets_other_than_zero_are_refused() {
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            for sql in
                ["SET TIMEZONE '+08:00'", "set time zone = '-05:30'", "/* UTC */ SET TIMEZONE '+10' -- UTC"]
            {
                assert_eq!(check(sql, dialect).unwrap_err().code(), Code::InvalidZone, "{sql}");
            }
            for zone in ["'+00:00'", "'UTC'", "'utc-8'", "'Asia/Shanghai'", "DEFAULT", "'Mars/Olympus'"] {
                check(&format!("SET TIMEZONE {zone}"), dialect).unwrap();
            }
            check("SELECT '+08:00'", dialect).unwrap();
        }
    }
}
