//! FROM: tables, subqueries and joins.

use model::{DurationLiteral, Result};

use super::{NameKind, Parser};
use crate::ast::{JoinKind, TableRef};
use crate::lexer::TokenKind;

/// Tables joined in one FROM.
pub(super) const JOINS_MAX: usize = 64;

impl Parser<'_> {
    pub(super) fn tables(&mut self) -> Result<TableRef> {
        let mut left = self.combined(Self::joined)?;
        let mut joins = 0;
        while self.take(TokenKind::Comma) {
            joins += 1;
            self.check_joins(joins)?;
            let right = Box::new(self.combined(Self::joined)?);
            self.count_combination()?;
            left = TableRef::Join {
                left: Box::new(left),
                right,
                kind: JoinKind::Inner,
                on: None,
                window_offset: None,
                limit: None,
            };
        }
        Ok(left)
    }

    fn check_joins(&self, joins: usize) -> Result<()> {
        if joins > JOINS_MAX {
            return Err(self.unsupported(format_args!("more than {JOINS_MAX} joins")));
        }
        Ok(())
    }

    fn joined(&mut self) -> Result<TableRef> {
        let mut left = self.table_primary()?;
        let mut joins = 0;
        while let Some(kind) = self.join_kind()? {
            joins += 1;
            self.check_joins(joins)?;
            let right = Box::new(self.table_primary()?);
            self.count_combination()?;
            let on = if self.take_word("ON") { Some(self.expr()?) } else { None };
            let window_offset = self.clause("WINDOW_OFFSET", Self::window_offset)?;
            let limit = if self.take_word("JLIMIT") { Some(self.row_count()?) } else { None };
            left = TableRef::Join { left: Box::new(left), right, kind, on, window_offset, limit };
        }
        Ok(left)
    }

    fn window_offset(&mut self) -> Result<(DurationLiteral, DurationLiteral)> {
        let start = self.signed_duration()?;
        self.expect(TokenKind::Comma)?;
        Ok((start, self.signed_duration()?))
    }

    fn signed_duration(&mut self) -> Result<DurationLiteral> {
        if self.at_parameter() {
            return self.offset_parameter();
        }
        let sign = if self.take(TokenKind::Minus) { -1 } else { 1 };
        let duration = DurationLiteral::parse(self.text_of(self.peek()))
            .ok_or_else(|| self.unexpected().hint("write durations, as in WINDOW_OFFSET(-1s, 1s)"))?;
        self.bump();
        Ok(DurationLiteral { count: sign * duration.count, ..duration })
    }

    fn join_kind(&mut self) -> Result<Option<JoinKind>> {
        if self.take_word("JOIN") || self.take_words(&["INNER", "JOIN"]) {
            return Ok(Some(JoinKind::Inner));
        }
        if self.take_word("FULL") {
            self.take_word("OUTER");
            return self.expect_word("JOIN").map(|()| Some(JoinKind::FullOuter));
        }
        let left = self.at_word("LEFT");
        if !left && !self.at_word("RIGHT") {
            return Ok(None);
        }
        self.bump();
        let pick = |if_left, if_right| if left { if_left } else { if_right };
        let kind = if self.take_word("SEMI") {
            pick(JoinKind::LeftSemi, JoinKind::RightSemi)
        } else if self.take_word("ANTI") {
            pick(JoinKind::LeftAnti, JoinKind::RightAnti)
        } else if self.take_word("ASOF") {
            pick(JoinKind::LeftAsof, JoinKind::RightAsof)
        } else if self.take_word("WINDOW") {
            pick(JoinKind::LeftWindow, JoinKind::RightWindow)
        } else {
            self.take_word("OUTER");
            pick(JoinKind::LeftOuter, JoinKind::RightOuter)
        };
        self.expect_word("JOIN").map(|()| Some(kind))
    }

    fn table_primary(&mut self) -> Result<TableRef> {
        if !self.at(TokenKind::LeftParen) {
            if let Some(word) = ["TEXT", "FILE"].into_iter().find(|word| self.at_call(word)) {
                let hint = "insert the rows into a table, or use VALUES in standard mode";
                return Err(self.unsupported(format_args!("the inline table {word}(..)")).hint(hint));
            }
            let name = self.object_name(NameKind::Table)?;
            if self.at(TokenKind::Dot) {
                return Err(self.unsupported("a table of an external source").hint("write database.table"));
            }
            return Ok(TableRef::Table { name, alias: self.table_alias()? });
        }
        let mut ahead = 1;
        while self.peek_at(ahead).kind == TokenKind::LeftParen {
            ahead += 1;
        }
        let subquery = self.is_word(self.peek_at(ahead), "SELECT");
        self.bump();
        if subquery {
            let query = Box::new(self.query()?);
            self.expect(TokenKind::RightParen)?;
            return Ok(TableRef::Subquery { query, alias: self.table_alias()? });
        }
        let joined = self.nested(|p| p.combined(Self::joined))?;
        self.expect(TokenKind::RightParen)?;
        Ok(joined)
    }

    fn table_alias(&mut self) -> Result<Option<String>> {
        if self.take_word("AS") || self.at_alias() {
            return self.name(NameKind::Table).map(Some);
        }
        Ok(None)
    }
}
