//! The schema of a new target, and the mapping of results to an existing one.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use arrow::array::ArrayRef;
use compute::function::ColumnCast;
use model::limits::{check_columns, check_tags};
use model::{Code, ColumnDef, DataType, Error, Precision, Result, TableSchema, Value, Zone};
use sql::ast::Expr;
use sql::binding::ResultTarget;

use super::outputs::{JSON_TEXT, KeyPart, Output};
use super::{FittedPlan, StreamPlan, TagSource};

/// The first tag of a target whose stream has no TAGS clause.
const GROUP_ID: &str = "group_id";

impl StreamPlan {
    /// The schema of the target if the stream has to create it.
    ///
    /// # Errors
    /// If the results cannot be the columns and tags of a super table.
    pub fn target_schema(&self) -> Result<TableSchema> {
        self.new_schema().map_err(|error| error.or_at(self.target.at.0))
    }

    /// Maps the results to the columns and tags of `target`, whose database has `precision`.
    ///
    /// # Errors
    /// If the target cannot hold the results.
    pub fn fit(self, target: &TableSchema, precision: Precision) -> Result<FittedPlan> {
        self.fit_with(target, precision, None)
    }

    /// As [`Self::fit`], for a stream that exists. Columns that were added to the source or the target are left out.
    /// `key_tags` are its [`FittedPlan::key_tag_names`] at creation.
    ///
    /// # Errors
    /// If the target cannot hold the results any more.
    pub fn refit(
        self,
        target: &TableSchema,
        precision: Precision,
        key_tags: &[String],
    ) -> Result<FittedPlan> {
        self.fit_with(target, precision, Some(key_tags))
    }

    fn new_schema(&self) -> Result<TableSchema> {
        let outputs = &self.outputs.list;
        self.check_name_count()?;
        let column = |(index, output): (usize, &Output)| {
            (self.column_names.get(index).unwrap_or(&output.name).clone(), storable(output.data_type))
        };
        let columns: Vec<_> = outputs.iter().enumerate().map(column).collect();
        if columns.len() < 2 {
            return Err(Error::of(Code::ColumnCount).hint("select a value in addition to the timestamp"));
        }
        let tags = self.new_tags(&columns);
        let mut names = BTreeSet::new();
        if let Some((name, _)) = columns.iter().chain(&tags).find(|(name, _)| !names.insert(name)) {
            return Err(Error::with(Code::DuplicateColumn, name)
                .hint("the target's columns and tags need different names; rename a result with AS"));
        }
        if tags.len() > 1 && tags.iter().any(|(_, data_type)| *data_type == DataType::Json) {
            return Err(Error::of(Code::JsonTagOnly));
        }
        let mut schema = TableSchema::new(columns, tags);
        if let Some(second) = schema.columns.get_mut(1) {
            second.is_key = self.has_composite_key || self.needs_composite_key();
        }
        check_columns(schema.columns.iter().map(ColumnDef::named), None)?;
        check_tags(schema.tags.iter().map(ColumnDef::named), None)?;
        schema.check_key()?;
        // Declared tag types and the positions of the keys are checked as for an existing target.
        self.map_columns(&schema, false)?;
        self.map_tags(&schema, None, &mut Vec::new())?;
        Ok(schema)
    }

    fn new_tags(&self, columns: &[(String, DataType)]) -> Vec<(String, DataType)> {
        let tags = &self.partitions.tags;
        if tags.is_empty() {
            // `SELECT *` from the target of another stream has a column of this name.
            let mut name = GROUP_ID.to_owned();
            while columns.iter().any(|(column, _)| *column == name) {
                name.push('_');
            }
            let mut tags = vec![(name, DataType::UBigInt)];
            self.add_key_tags(columns, &mut tags);
            return tags;
        }
        let tag = |(value, declared): &(Output, Option<DataType>)| {
            let is_shared_json = value.data_type == DataType::Json && tags.len() > 1;
            let inferred = if is_shared_json { JSON_TEXT } else { storable(value.data_type) };
            (value.name.clone(), declared.unwrap_or(inferred))
        };
        tags.iter().map(tag).collect()
    }

    fn needs_composite_key(&self) -> bool {
        self.outputs.list.iter().any(|output| output.key == Some(KeyPart::Composite))
    }

    /// `key_tags` is `None` for a new stream.
    fn fit_with(
        self,
        target: &TableSchema,
        precision: Precision,
        key_tags: Option<&[String]>,
    ) -> Result<FittedPlan> {
        let (place, is_running) = (self.target.at.0, key_tags.is_some());
        if precision != self.precision {
            let detail =
                format!("its precision is {precision}, and that of the source is {}", self.precision);
            return Err(unfit(detail, "write to a database with the source's precision").or_at(place));
        }
        let (columns, values) =
            self.map_columns(target, is_running).map_err(|error| error.or_at(place))?.into_iter().unzip();
        let mut identity: Vec<Expr> = self.partitions.keys.iter().map(|key| key.expr.clone()).collect();
        let tags = self.map_tags(target, key_tags, &mut identity).map_err(|error| error.or_at(place))?;
        identity.extend(self.partitions.subtable.clone());
        Ok(FittedPlan { plan: self, columns, values, tags, identity })
    }

    /// The columns that get a value, in the target's order.
    fn map_columns(&self, target: &TableSchema, is_running: bool) -> Result<Vec<(ColumnDef, Expr)>> {
        let sources = self.column_sources(target, is_running)?;
        self.check_keys(target, &sources)?;
        let mapped = target.columns.iter().zip(sources).filter_map(|(def, output)| Some((def, output?)));
        mapped.map(|(def, output)| Ok((def.clone(), convert(output, def, self.precision)?))).collect()
    }

    /// The result for each column of the target.
    pub(super) fn column_sources(
        &self,
        target: &TableSchema,
        is_running: bool,
    ) -> Result<Vec<Option<&Output>>> {
        let (outputs, columns) = (&self.outputs.list, &target.columns);
        if !self.column_names.is_empty() {
            let outputs = self.named_outputs(is_running)?;
            let mut seen = BTreeSet::new();
            for name in &self.column_names {
                if target.column(name).is_none() {
                    return Err(
                        Error::with(Code::InvalidColumn, name).hint("DESCRIBE lists the target's columns")
                    );
                }
                if !seen.insert(name) {
                    return Err(Error::with(Code::DuplicateColumn, name).hint("name each column once"));
                }
            }
            let position = |def: &ColumnDef| self.column_names.iter().position(|name| *name == def.name);
            return Ok(columns.iter().map(|def| outputs.get(position(def)?).copied()).collect());
        }
        let has_equal_count = outputs.len() == columns.len();
        // The positions that a wildcard gives change when a column is added to the source.
        if self.outputs.has_wildcard && (has_equal_count || is_running) {
            // A target of an earlier release has its names without backticks.
            let named = |def: &ColumnDef| {
                let is_stripped = |name: &str| name.chars().filter(|c| *c != '`').eq(def.name.chars());
                let exact = outputs.iter().find(|output| output.name == def.name);
                exact.or_else(|| outputs.iter().find(|output| is_stripped(&output.name)))
            };
            let sources: Vec<_> = columns.iter().map(named).collect();
            if sources.iter().flatten().count() == outputs.len().min(columns.len()) {
                return Ok(sources);
            }
        }
        if has_equal_count || (is_running && !self.outputs.has_wildcard && outputs.len() < columns.len()) {
            return Ok((0..columns.len()).map(|index| outputs.get(index)).collect());
        }
        let detail = format!("the target has {} columns, and {}", columns.len(), self.describe_outputs());
        Err(Error::with(Code::ColumnCount, detail)
            .hint("select one value for each column, or name the columns as in INTO t (ts, a, b)"))
    }

    /// The result for each name in `INTO t (..)`.
    fn named_outputs(&self, is_running: bool) -> Result<Vec<&Output>> {
        let outputs = &self.outputs.list;
        // If the list has the results' own names, a column that was added to the source is left out.
        if is_running && self.outputs.has_wildcard && outputs.len() > self.column_names.len() {
            let mut rest = outputs.iter();
            let time = rest.next();
            let values =
                self.column_names.iter().skip(1).map(|name| rest.find(|output| output.name == *name));
            if let Some(named) = [time].into_iter().chain(values).collect::<Option<Vec<_>>>() {
                return Ok(named);
            }
        }
        self.check_name_count()?;
        Ok(outputs.iter().collect())
    }

    fn check_name_count(&self) -> Result<()> {
        let named = self.column_names.len();
        if named == 0 || named == self.outputs.list.len() {
            return Ok(());
        }
        let detail = format!("INTO names {named} columns, and {}", self.describe_outputs());
        Err(Error::with(Code::ColumnCount, detail)
            .hint("name one column for each value, including the timestamp"))
    }

    fn describe_outputs(&self) -> String {
        let first = self.outputs.list.first().map_or("", |output| &output.name);
        format!("the stream writes {}, beginning with {first}", self.outputs.list.len())
    }

    /// The target's primary key must keep different results apart.
    fn check_keys(&self, target: &TableSchema, sources: &[Option<&Output>]) -> Result<()> {
        let source = |index: usize| sources.get(index).copied().flatten();
        if source(0).is_none_or(|output| output.key != Some(KeyPart::Time)) {
            let time = if self.select.window.is_some() { "_wstart" } else { "the source's timestamp" };
            return Err(unfit(format_args!("its timestamp must get {time}"), format!("select {time} first")));
        }
        let keeps_key = |(output, key): (&Output, &ColumnDef)| {
            output.key == Some(KeyPart::Composite) && needs_no_cast(output.data_type, key.data_type)
        };
        if self.needs_composite_key() && !source(1).zip(target.key()).is_some_and(keeps_key) {
            let hint = "give the target a composite key of the same type, and select the source's key second";
            return Err(unfit("it must have the composite key of the source", hint));
        }
        match target.key() {
            Some(key) if source(1).is_none() => {
                Err(unfit(format_args!("its composite key {} gets no value", key.name), "name it after INTO"))
            }
            None if self.has_composite_key => {
                Err(unfit("it has no composite key", "remove the key from the list of columns"))
            }
            _ => Ok(()),
        }
    }

    /// The source of each tag of the target. Appends the expressions to `identity`.
    fn map_tags(
        &self,
        target: &TableSchema,
        key_tags: Option<&[String]>,
        identity: &mut Vec<Expr>,
    ) -> Result<Vec<(ColumnDef, TagSource)>> {
        let tags = &self.partitions.tags;
        let unknown = tags.iter().find(|(tag, _)| target.tag(&tag.name).is_none());
        if let Some((tag, _)) = unknown.filter(|_| tags.len() != target.tags.len()) {
            return Err(Error::with(Code::InvalidTag, &tag.name)
                .hint("use the names of the target's tags, or give one value for each of them"));
        }
        let mut keys = self.key_tags(&Vec::from_iter(target.columns.iter().map(|def| def.name.as_str())));
        keys.retain(|(name, _)| key_tags.is_none_or(|names| names.contains(name)));
        let mut sources = Vec::with_capacity(target.tags.len());
        for (index, def) in target.tags.iter().enumerate() {
            let value = match unknown {
                Some(_) => tags.get(index),
                None => tags.iter().find(|(tag, _)| tag.name == def.name),
            };
            let key = keys.iter().find(|(name, _)| *name == def.name);
            let source = match (value, key.and_then(|(_, key)| convert(key, def, self.precision).ok())) {
                (Some((value, _)), _) => {
                    identity.push(convert(value, def, self.precision)?);
                    TagSource::Identity(identity.len() - 1)
                }
                (None, Some(key)) => {
                    identity.push(key);
                    TagSource::Key(identity.len() - 1)
                }
                _ if is_group_id(&def.name) && def.data_type == DataType::UBigInt => TagSource::GroupId,
                _ => TagSource::Null,
            };
            sources.push((def.clone(), source));
        }
        Ok(sources)
    }
}

impl FittedPlan {
    /// Results in the type of their column or tag `to`, converted as by `VALUES`. Text and bytes may be too long for it.
    ///
    /// # Errors
    /// If a number does not fit.
    pub fn converted(&self, to: &ColumnDef, values: &ArrayRef) -> Result<ArrayRef> {
        if to.data_type.is_string() {
            return Ok(Arc::clone(values));
        }
        // No text becomes a time, so the zone has no effect.
        ResultTarget { name: &to.name, data_type: to.data_type, precision: self.precision, zone: Zone::UTC }
            .convert(values)
            .map_err(|unfit| unfit.error)
    }
}

/// Whether a tag of this name is meant for the hash of the partition keys.
pub(super) fn is_group_id(name: &str) -> bool {
    name.trim_end_matches('_') == GROUP_ID
}

/// The expression for `output`. It casts only where every value fits. [`FittedPlan::converted`] does the rest, so that one
/// result can be refused. Text and bytes are never cut.
fn convert(output: &Output, to: &ColumnDef, precision: Precision) -> Result<Expr> {
    let (from, expr) = (output.data_type, output.expr.clone());
    if needs_no_cast(from, to.data_type) {
        return Ok(expr);
    }
    // A length of 0 holds the text of any number.
    let data_type = if to.data_type.is_string() { DataType::Varchar(0) } else { to.data_type };
    let is_number = from.is_numeric() || matches!(from, DataType::Bool | DataType::Timestamp);
    let has_cast = is_number && ColumnCast::new((from, precision), (data_type, precision), Zone::UTC).is_ok();
    if has_cast && !data_type.is_string() && !from.converts_to(data_type) {
        return Ok(expr);
    }
    if has_cast || (expr == Expr::Literal(Value::Null) && data_type != DataType::Json) {
        return Ok(Expr::Cast { expr: Box::new(expr), data_type });
    }
    let detail = format!("{} is {} and cannot hold {}, which is {from}", to.name, to.data_type, output.name);
    Err(unfit(detail, "change the type in the target, or convert the value with CAST"))
}

/// Whether values of both types have the same representation.
fn needs_no_cast(from: DataType, to: DataType) -> bool {
    use DataType::{Blob, Geometry, Json, NChar, Varbinary, Varchar};
    from == to
        || matches!(
            (from, to),
            (Varchar(_) | NChar(_) | Json, Varchar(_) | NChar(_))
                | (Varbinary(_) | Blob, Varbinary(_) | Blob)
                | (Geometry(_), Geometry(_))
        )
}

/// The constant `''` has a length that no column can have.
pub(super) fn storable(data_type: DataType) -> DataType {
    match data_type {
        DataType::Varchar(0) => DataType::Varchar(1),
        other => other,
    }
}

fn unfit(detail: impl Display, hint: impl Into<String>) -> Error {
    Error::with(Code::StreamTargetInvalid, detail).hint(hint)
}
