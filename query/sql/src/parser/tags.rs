//! ALTER TABLE .. SET TAG, and the indexes of tags.

use model::Result;

use super::no_effect::NoEffect;
use super::unsupported::NO_VIRTUAL_TABLES;
use super::{NameKind, Parser};
use crate::ast::{AlterTable, NewTag, ObjectName, SetTags, Statement, TagLiteral};
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// `tag = value, .. [table SET TAG tag = value, ..]..`, after the first table's `SET TAG`.
    pub(super) fn set_tags(&mut self, name: ObjectName) -> Result<Statement> {
        let tags = self.tag_constants()?;
        if !self.at_any_name() {
            return Ok(Statement::AlterTable { stable: false, name, change: AlterTable::SetTags(tags) });
        }
        let mut tables = vec![(name, tags)];
        while self.at_any_name() {
            let first = self.peek();
            let name = self.object_name(NameKind::Table)?;
            if !self.take_words(&["SET", "TAG"]) {
                let hint = "separate tags with commas, and write SET TAG after the name of another table";
                return Err(self.unexpected_at(first).hint(hint));
            }
            tables.push((name, self.tag_constants()?));
        }
        Ok(Statement::SetTags(Box::new(SetTags::Listed(tables))))
    }

    fn tag_constants(&mut self) -> Result<Vec<(String, TagLiteral)>> {
        self.comma_separated(|p| {
            let name = p.name(NameKind::Column)?;
            p.expect(TokenKind::Eq)?;
            if p.at_call("REGEXP_REPLACE") {
                return Err(p
                    .unsupported("REGEXP_REPLACE in SET TAG of a named table")
                    .hint("write ALTER TABLE USING super_table SET TAG .. WHERE tbname = '..'"));
            }
            if p.at_name() && p.peek_at(1).kind == TokenKind::Dot {
                return Err(p.unsupported("a reference to another table's tag").hint(NO_VIRTUAL_TABLES));
            }
            Ok((name, p.tag_literal()?))
        })
    }

    /// `stable SET TAG tag = value, .. [WHERE condition]`, after `ALTER TABLE USING`.
    pub(super) fn set_tags_using(&mut self) -> Result<Statement> {
        let stable = self.object_name(NameKind::Table)?;
        self.expect_word("SET")?;
        self.expect_word("TAG")?;
        let tags = self.comma_separated(|p| {
            let name = p.name(NameKind::Column)?;
            p.expect(TokenKind::Eq)?;
            let value = p.new_tag(&name)?;
            Ok((name, value))
        })?;
        let filter = if self.take_word("WHERE") { Some(self.expr()?) } else { None };
        Ok(Statement::SetTags(Box::new(SetTags::Filtered { stable, tags, filter })))
    }

    fn new_tag(&mut self, tag: &str) -> Result<NewTag> {
        let hint = || format!("write a constant, or REGEXP_REPLACE({tag}, 'pattern', 'replacement')");
        if !self.take_word("REGEXP_REPLACE") {
            return self.tag_literal().map(NewTag::Literal).map_err(|error| error.hint(hint()));
        }
        let replace = self.in_parentheses(|p| {
            let source = p.peek();
            if p.name(NameKind::Column)? != tag {
                return Err(p.unsupported_at("REGEXP_REPLACE of another tag", source));
            }
            p.expect(TokenKind::Comma)?;
            let pattern = p.string()?;
            p.expect(TokenKind::Comma)?;
            Ok(NewTag::Replace { pattern, replacement: p.string()? })
        });
        replace.map_err(|error| error.hint(hint()))
    }

    /// `[IF NOT EXISTS] name ON stable (tag)`, or in standard mode `[name] ON table (columns)`.
    pub(super) fn create_index(&mut self) -> Result<Statement> {
        self.if_not_exists()?;
        if !self.is_standard() || !self.at_word("ON") {
            self.object_name(NameKind::Table)?;
        }
        self.expect_word("ON")?;
        let stable = self.object_name(NameKind::Table)?;
        if self.is_standard() {
            if self.take_word("USING") {
                self.expect(TokenKind::Word)?;
            }
            let tag = self.in_parentheses(Self::index_columns)?;
            self.remark(
                "CREATE INDEX has no effect: the time and tags are always indexed, and other columns never"
                    .into(),
            );
            return Ok(Statement::CreateIndex { stable, tag });
        }
        let tag = self.in_parentheses(|p| {
            let tag = p.name(NameKind::Column)?;
            if p.at(TokenKind::Comma) {
                return Err(p.unsupported("an index on several tags").hint("name one tag"));
            }
            Ok(tag)
        })?;
        self.ignore("CREATE INDEX", NoEffect::Index);
        Ok(Statement::CreateIndex { stable, tag })
    }

    /// `[IF EXISTS] name`.
    pub(super) fn drop_index(&mut self) -> Result<Statement> {
        self.if_exists()?;
        self.ignore("DROP INDEX", NoEffect::Index);
        self.object_name(NameKind::Table)?;
        self.cascades();
        Ok(Statement::DropIndex)
    }
}
