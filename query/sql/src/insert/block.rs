//! One table block after another: what it is for, then its rows.

use model::tag_digest::is_server_tag;
use model::{Code, Error, Precision, Result, TableSchema, Value};

use super::gather::Gather;
use super::prepare::Parameter;
use super::rows::{RowReader, tag_value};
use super::scan::Scan;
use super::{InsertCatalog, InsertContext, TargetKind, qualify};
use crate::ast::ObjectName;
use crate::literal::{LiteralContext, Warnings};

/// Reads the blocks of one statement.
pub(super) struct BlockReader<'a> {
    pub(super) scan: Scan<'a>,
    pub(super) context: &'a InsertContext<'a>,
    pub(super) catalog: &'a mut dyn InsertCatalog,
    gather: &'a mut Gather,
    /// For databases in ms, us and ns.
    literals: [LiteralContext; 3],
}

impl<'a> BlockReader<'a> {
    pub(super) fn new(
        scan: Scan<'a>,
        context: &'a InsertContext<'a>,
        catalog: &'a mut dyn InsertCatalog,
        gather: &'a mut Gather,
    ) -> Self {
        let literals = [Precision::Ms, Precision::Us, Precision::Ns].map(|precision| {
            LiteralContext::new(precision, context.zone, context.now_ns)
                .with_standard_rules(context.is_standard)
        });
        Self { scan, context, catalog, gather, literals }
    }

    /// Reads all blocks to the end of the statement, and returns the warnings about their values.
    pub(super) fn blocks(&mut self) -> Result<Warnings> {
        self.read_blocks()?;
        let mut warnings = Warnings::default();
        for literals in &self.literals {
            warnings += literals.warnings();
        }
        Ok(warnings)
    }

    fn read_blocks(&mut self) -> Result<()> {
        loop {
            self.block()?;
            match self.scan.next_byte() {
                None => return Ok(()),
                Some(b';') => {
                    while self.scan.take(b';') {}
                    return match self.scan.next_byte() {
                        None => Ok(()),
                        Some(_) => Err(self.scan.error("one statement at a time")),
                    };
                }
                Some(_) => {}
            }
        }
    }

    fn block(&mut self) -> Result<()> {
        self.scan.next_byte();
        let named_at = self.scan.position();
        let name = self.scan.object_name()?;
        let mut names = self.scan.column_list()?;
        let (target, tags, name) = if self.scan.take_word("USING") {
            self.scan.next_byte();
            let using_at = self.scan.position();
            let using = qualify(self.scan.object_name()?, self.context)?;
            let name = self.qualify_child(name, &using)?;
            let target = self.catalog.target(&name, Some(&using)).map_err(|error| {
                // What else can be wrong than the super table is its child, or another's.
                let at = if error.code() == Code::TableNotExist { using_at } else { named_at };
                error.or_at(Some(self.scan.place(at)))
            })?;
            let precision = target.database.options.precision;
            let tags = match &target.kind {
                TargetKind::Child(stable) => self.using_tags(&stable.schema, precision, None)?,
                TargetKind::Normal(_) | TargetKind::Stable(_) => return Err(self.not_a_stable()),
            };
            if names.is_none() {
                names = self.scan.column_list()?;
            }
            (target, Some(tags), name)
        } else {
            let name = qualify(name, self.context)?;
            let target = self.catalog.target(&name, None);
            (target.map_err(|error| error.or_at(Some(self.scan.place(named_at))))?, None, name)
        };
        self.scan.expect_values()?;
        let literals = literals_of(&self.literals, target.database.options.precision);
        let each_row_names = matches!(target.kind, TargetKind::Stable(_));
        let index = self.gather.relation(target, &name.name);
        let (relation, rows) = self.gather.relation_and_rows(index)?;
        let mut reader = RowReader { scan: &mut self.scan, literals, relation, rows };
        if each_row_names { reader.stable_rows(names) } else { reader.table_rows(&name.name, tags, names) }
    }

    /// The child of `using` lives in its database.
    pub(super) fn qualify_child(&self, name: ObjectName, using: &ObjectName) -> Result<ObjectName> {
        let name = qualify(name, self.context)?;
        if name.database != using.database {
            return Err(Error::of(Code::OtherDatabase));
        }
        Ok(name)
    }

    /// USING names a table without tags: there is nothing that TAGS could hold.
    pub(super) fn not_a_stable(&mut self) -> Error {
        if let Err(error) = self.scan.column_list() {
            return error;
        }
        if !self.scan.take_word("TAGS") {
            return self.scan.error("TAGS is expected");
        }
        self.scan.take(b'(');
        self.scan.next_byte();
        self.scan.error(") is expected")
    }

    /// `[(tag, ..)] TAGS (value, ..)`: all tags of the super table, those not given NULL. With `parameters` a value may be
    /// `?`: it goes there, and is NULL here.
    pub(super) fn using_tags(
        &mut self,
        schema: &TableSchema,
        precision: Precision,
        mut parameters: Option<&mut Vec<Parameter>>,
    ) -> Result<Vec<Value>> {
        let names = self.scan.column_list()?;
        let is_positional = names.is_none();
        let order: Vec<usize> = match names {
            None => (0..schema.tags.len()).collect(),
            Some(names) => {
                let place = |(name, at): &(String, usize)| {
                    schema
                        .tag(name)
                        .map(|(index, _)| index)
                        .ok_or_else(|| self.scan.unknown_column(schema, name, *at))
                };
                names.iter().map(place).collect::<Result<_>>()?
            }
        };
        if !self.scan.take_word("TAGS") {
            return Err(self.scan.error("TAGS is expected"));
        }
        self.scan.expect(b'(')?;
        let mut values = vec![Value::Null; schema.tags.len()];
        for (position, &index) in order.iter().enumerate() {
            if position > 0 && !self.scan.take(b',') {
                let mut rest = schema.tags.iter().skip(position);
                if is_positional && rest.all(|tag| is_server_tag(&tag.name)) {
                    break;
                }
                let error = self.scan.error("invalid data or symbol");
                return Err(match self.scan.next_byte() {
                    Some(b')') => error.hint(tag_count(schema, &order, &position.to_string())),
                    _ => error,
                });
            }
            let Some(tag) = schema.tags.get(index) else { continue };
            if let Some(parameters) = &mut parameters
                && self.scan.take(b'?')
            {
                parameters.push(Parameter::Tag(index));
                continue;
            }
            let value = tag_value(&mut self.scan, tag, literals_of(&self.literals, precision))?;
            if let Some(slot) = values.get_mut(index) {
                *slot = value;
            }
        }
        if self.scan.take(b')') {
            return Ok(values);
        }
        if self.scan.take(b',') {
            let given = format!("more than {}", order.len());
            let place = self.scan.place(self.scan.position());
            return Err(Error::of(Code::TagsNotMatched).at(place).hint(tag_count(schema, &order, &given)));
        }
        Err(self.scan.error(") expected"))
    }
}

/// What is said of too few or too many tag values.
fn tag_count(schema: &TableSchema, order: &[usize], given: &str) -> String {
    let names = order.iter().filter_map(|&index| schema.tags.get(index)).map(|tag| tag.name.as_str());
    format!("{given} values for {} tags: {}", order.len(), names.collect::<Vec<_>>().join(", "))
}

fn literals_of(literals: &[LiteralContext; 3], precision: Precision) -> &LiteralContext {
    let [ms, us, ns] = literals;
    match precision {
        Precision::Ms => ms,
        Precision::Us => us,
        Precision::Ns => ns,
    }
}
