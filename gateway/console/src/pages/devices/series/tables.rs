//! The super tables and normal tables that the viewer may read, and the tags of their series.

use engine::{ReadScope, SchemaRequest, TableType};
use maud::{Html, html};
use model::series::label;
use model::{
    Code, ColumnDef, DataType, Error, Precision, Result, TableInfo, TableKind, TableSchema, Zone, quote_name,
};
use query::stream::is_stream_child;
use text::{Style, cell};

use crate::internal;
use crate::pages::devices::layout::clip;
use crate::pages::rules::in_time;
use crate::web::Operator;

/// Line protocol and MQTT give this tag to a table that has no other.
const PLACEHOLDER_TAG: &str = "_tag_null";
const TAG_CHARS_MAX: usize = 80;

pub(super) struct Column {
    pub name: String,
    pub data_type: DataType,
}

/// A super table, or a normal table, which is its own only series.
pub(super) struct Table {
    pub scope: ReadScope,
    pub name: String,
    pub is_super: bool,
    /// Without the primary timestamp.
    pub columns: Vec<Column>,
    pub tags: Vec<Column>,
}

impl Table {
    /// Those of the users' databases: the super tables and then the normal tables, by database and name. The second part
    /// is the reason why normal tables are missing.
    pub async fn all(operator: &Operator) -> (Vec<Self>, Option<Error>) {
        let mut scopes = operator.engine.read_scopes(&operator.session);
        scopes.retain(|scope| !internal::is_database(&scope.info().name));
        let mut tables = Vec::new();
        for scope in &scopes {
            let stables = scope.database().stables.values();
            tables.extend(stables.map(|stable| Self::new(scope, &stable.name, &stable.schema, true)));
        }
        let request = SchemaRequest { tables: true, ..SchemaRequest::default() };
        let schemas = match in_time(operator.engine.describe_schemas(&operator.session, request)).await {
            Ok(schemas) => schemas,
            Err(error) => return (tables, Some(error)),
        };
        for schema in schemas {
            let Some(scope) = scopes.iter().find(|it| it.info().id == schema.database.id) else { continue };
            for normal in schema.relations.into_iter().filter(|it| it.table_type == TableType::Normal) {
                let columns = normal.columns.into_iter().skip(1);
                tables.push(Self {
                    scope: scope.clone(),
                    name: normal.name,
                    is_super: false,
                    columns: columns.map(|it| Column { name: it.name, data_type: it.data_type }).collect(),
                    tags: Vec::new(),
                });
            }
        }
        (tables, None)
    }

    fn new(scope: &ReadScope, name: &str, schema: &TableSchema, is_super: bool) -> Self {
        let column = |it: &ColumnDef| Column { name: it.name.clone(), data_type: it.data_type };
        Self {
            scope: scope.clone(),
            name: name.to_owned(),
            is_super,
            columns: schema.visible_columns().skip(1).map(|(_, it)| column(it)).collect(),
            tags: schema.tags.iter().filter(|tag| tag.name != PLACEHOLDER_TAG).map(column).collect(),
        }
    }

    /// One series and its table. A series that the viewer may not read is reported as missing.
    pub async fn of_series(operator: &Operator, database: &str, name: &str) -> Result<(Self, Series)> {
        let scope = operator.engine.read_scope(&operator.session, database)?;
        let missing = || Error::with(Code::TableNotExist, name).hint("choose a device from the list");
        let found = in_time(operator.engine.tables_in_scope(&scope, &[name])).await?;
        let info = found.into_iter().next().flatten().ok_or_else(missing)?;
        let table = match &info.kind {
            TableKind::Normal { schema } => Self::new(&scope, name, schema, false),
            TableKind::Child { stable, .. } => {
                let stable = scope.database().stable_by_uid(*stable).ok_or_else(missing)?;
                Self::new(&scope, &stable.name, &stable.schema, true)
            }
        };
        let series = table.describe(&info, operator.zone);
        Ok((table, series))
    }

    /// The series with these names, in their order. Those that have just been dropped are left out.
    pub async fn series(&self, operator: &Operator, names: &[&str]) -> Result<Vec<Series>> {
        let found = in_time(operator.engine.tables_in_scope(&self.scope, names)).await?;
        Ok(found.iter().flatten().map(|info| self.describe(info, operator.zone)).collect())
    }

    fn describe(&self, info: &TableInfo, zone: Zone) -> Series {
        let mut tags = Vec::<(String, String)>::new();
        if let TableKind::Child { stable, tags: values } = &info.kind
            && let Some(stable) = self.scope.database().stable_by_uid(*stable)
        {
            let given = stable.schema.tags.iter().zip(values.iter()).filter(|(_, value)| !value.is_null());
            tags.extend(
                given.map(|(tag, it)| (tag.name.clone(), cell(it, self.precision(), zone, Style::Plain))),
            );
        }
        // A stream appends its target's name and a hash to the name that SUBTABLE gives.
        let start = info.name.rsplit_once(format!("_{}_", self.name).as_str()).map(|(start, _)| start);
        let start = start.filter(|start| !start.is_empty() && is_stream_child(&self.name, &info.name));
        let label =
            label(start.unwrap_or(info.name.as_str()), tags.iter().map(|(name, value)| (name, value)));
        Series { name: info.name.clone(), label, tags }
    }

    pub fn database(&self) -> &str {
        &self.scope.info().name
    }

    pub fn precision(&self) -> Precision {
        self.scope.info().options.precision
    }

    /// `database.table`, for people.
    pub fn path(&self) -> String {
        format!("{}.{}", self.database(), self.name)
    }

    /// A table of the same database, quoted for SQL.
    pub fn sibling(&self, name: &str) -> String {
        format!("{}.{}", quote_name(self.database()), quote_name(name))
    }

    /// Its own name, quoted for SQL. Unlike [`Self::path`], it is unique.
    pub fn quoted(&self) -> String {
        self.sibling(&self.name)
    }
}

pub(super) struct Series {
    /// The name of its table.
    pub name: String,
    /// That name without a hash, or its tags if the whole name is a hash.
    pub label: String,
    /// The names and values of the tags that are not NULL.
    pub tags: Vec<(String, String)>,
}

/// Names with their values, which wrap as pairs.
pub(super) fn pairs(pairs: &[(String, String)]) -> Html {
    html! {
        @for (name, value) in pairs {
            span.pair { span.muted { (clip(name, TAG_CHARS_MAX)) " " } (clip(value, TAG_CHARS_MAX)) } " "
        }
    }
}
