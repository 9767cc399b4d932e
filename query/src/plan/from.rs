//! FROM: tables and subqueries.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, Schema, TimeUnit as ArrowUnit};
use compute::error::from_datafusion;
use compute::expr::Ty;
use compute::operator::scan::{Reading, VnodeTable};
use compute::source::{Relation, RelationKind, ScanColumn};
use datafusion::common::Column;
use datafusion::datasource::{MemTable, TableProvider, provider_as_source};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use model::{Code, ColumnDef, ColumnId, DataType, Error, Precision, Result, TableKind};
use sql::ast::ObjectName;

use crate::binder::scope::{ColumnNames, Role, Scope, ScopeColumn, ScopeTable, SourceKind, TBNAME};
use crate::plan::context::Context;
use crate::plan::output::Planned;

/// A planned FROM.
pub(crate) struct From {
    pub(crate) plan: LogicalPlan,
    pub(crate) scope: Scope,
    /// An inner join still without equality of timestamps: WHERE has to give it.
    pub(crate) needs_time_equality: bool,
    /// The query of EXTERNAL_WINDOW.
    pub(crate) external: Option<Planned>,
}

pub(super) fn plan_table(
    cx: &Context<'_>,
    name: &ObjectName,
    alias: Option<&str>,
    reading: Reading,
) -> Result<From> {
    let relation = cx.relations.get(name)?;
    let alias: Arc<str> = alias.unwrap_or(&name.name).into();
    let number = cx.unique();
    let (provider, mut table) = relation_table(cx, relation, number, reading)?;
    cx.vnodes.set(cx.vnodes.get().max(relation.vnodes.len()));
    table.alias = Some(alias);
    let qualifier = format!("r{number}");
    for column in &mut table.columns {
        column.column = Column::new(Some(qualifier.as_str()), column.column.name.clone());
    }
    let plan = LogicalPlanBuilder::scan(qualifier, provider_as_source(provider), None)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    let driving = table.timeline.map(|_| 0);
    let scope = Scope { tables: vec![table], driving, ..Scope::default() };
    Ok(From { plan, scope, needs_time_equality: false, external: None })
}

/// The relation as a table of DataFusion, under column names that end in `number`.
pub(super) fn relation_table(
    cx: &Context<'_>,
    relation: &Relation,
    number: usize,
    reading: Reading,
) -> Result<(Arc<dyn TableProvider>, ScopeTable)> {
    if let RelationKind::System { batch, .. } = &relation.kind {
        return system_table(batch, number);
    }
    let (source, table) = vnode_table(relation, number, reading)?;
    let default_policy = cx.relations.default_policy(relation);
    Ok((Arc::new(VnodeTable { default_policy, ..source }), table))
}

/// A relation of vnodes as a table, under column names that end in `number`.
pub(super) fn vnode_table(
    relation: &Relation,
    number: usize,
    reading: Reading,
) -> Result<(VnodeTable, ScopeTable)> {
    let precision = relation.database.options.precision;
    let (kind, uid, child, schema) = match &relation.kind {
        RelationKind::Stable(stable) => (SourceKind::Stable, stable.uid, None, &stable.schema),
        RelationKind::Child { table, stable } => {
            (SourceKind::Child, stable.uid, Some(table.uid), &stable.schema)
        }
        RelationKind::Normal(table) => match &table.kind {
            TableKind::Normal { schema } => (SourceKind::Normal, table.uid, None, schema),
            TableKind::Child { .. } => return Err(Error::internal("a child given as a normal table")),
        },
        RelationKind::System { .. } => return Err(Error::of(Code::SystemTable)),
        RelationKind::View(view) => return Err(Error::with(Code::NotATable, &view.name)),
    };
    let mut maker = Maker {
        number,
        precision,
        columns: Vec::new(),
        fields: Vec::new(),
        scan: Vec::new(),
        widths: Vec::new(),
    };
    if reading == Reading::Rows {
        for column in &schema.columns {
            maker.add(column, Role::Data);
        }
    }
    for tag in &schema.tags {
        maker.add(tag, Role::Tag);
    }
    maker.add_tbname();
    let source = VnodeTable {
        relation: uid,
        child,
        vnodes: relation.vnodes.clone(),
        columns: maker.scan,
        widths: maker.widths,
        schema: Arc::new(Schema::new(maker.fields)),
        reading,
        single: kind.is_single(),
        key: schema.key().map(|key| key.id),
        tag_ids: schema.tags.iter().map(|t| t.id).collect(),
        default_policy: None,
    };
    let rows = reading == Reading::Rows;
    let table = ScopeTable {
        alias: None,
        kind,
        columns: maker.columns,
        timeline: rows.then_some(0),
        key: schema.key().filter(|_| rows).map(|_| 1),
        ordered: rows && kind.is_single(),
        precision,
        names: ColumnNames::default(),
    };
    Ok((source, table))
}

/// Collects the columns of a table.
struct Maker {
    number: usize,
    precision: Precision,
    columns: Vec<ScopeColumn>,
    fields: Vec<Field>,
    scan: Vec<ScanColumn>,
    widths: Vec<u32>,
}

impl Maker {
    fn add(&mut self, column: &ColumnDef, role: Role) {
        let ty = Ty::of(column.data_type, self.precision);
        // The primary key is never NULL, which lets DataFusion drop conditions on it.
        let nullable = column.id != ColumnId::TIMESTAMP && !column.is_key;
        let scan =
            if role == Role::Data { ScanColumn::Column(column.id) } else { ScanColumn::Tag(column.id) };
        self.widths.push(column.data_type.row_bytes());
        self.push(&column.name, ty, ty.arrow(), nullable, role, scan);
    }

    fn add_tbname(&mut self) {
        let names = Arrow::Dictionary(Box::new(Arrow::Int32), Box::new(Arrow::Utf8));
        let ty = Ty::plain(TBNAME);
        self.widths.push(TBNAME.row_bytes());
        self.push("tbname", ty, names, true, Role::Tbname, ScanColumn::Tbname);
    }

    fn push(&mut self, name: &str, ty: Ty, arrow: Arrow, nullable: bool, role: Role, scan: ScanColumn) {
        let unique = match role {
            // Without a `#`, it differs from every column's.
            Role::Tbname => format!("tbname:{}", self.number),
            _ => format!("{name}#{}", self.number),
        };
        self.fields.push(Field::new(unique.clone(), arrow, nullable));
        self.columns.push(ScopeColumn {
            name: name.into(),
            column: Column::new_unqualified(unique),
            ty,
            role,
            nameless: false,
        });
        self.scan.push(scan);
    }
}

fn system_table(
    batch: &arrow::record_batch::RecordBatch,
    number: usize,
) -> Result<(Arc<dyn TableProvider>, ScopeTable)> {
    let mut fields = Vec::new();
    let mut columns = Vec::new();
    for field in batch.schema().fields() {
        let ty = declared_type(field.data_type())?;
        let unique = format!("{}#{number}", field.name());
        fields.push(Field::new(unique.clone(), field.data_type().clone(), true));
        columns.push(ScopeColumn {
            name: field.name().as_str().into(),
            column: Column::new_unqualified(unique),
            ty,
            role: Role::Data,
            nameless: false,
        });
    }
    let schema = Arc::new(Schema::new(fields));
    let batch = arrow::record_batch::RecordBatch::try_new(Arc::clone(&schema), batch.columns().to_vec())
        .map_err(Error::internal)?;
    let provider = MemTable::try_new(schema, vec![vec![batch]]).map_err(from_datafusion)?;
    let table = ScopeTable {
        alias: None,
        kind: SourceKind::System,
        columns,
        timeline: None,
        key: None,
        ordered: false,
        precision: Precision::Ms,
        names: ColumnNames::default(),
    };
    Ok((Arc::new(provider), table))
}

/// What a system table's Arrow column is declared as.
fn declared_type(arrow: &Arrow) -> Result<Ty> {
    let precision = match arrow {
        Arrow::Timestamp(ArrowUnit::Microsecond, _) => Precision::Us,
        Arrow::Timestamp(ArrowUnit::Nanosecond, _) => Precision::Ns,
        _ => Precision::Ms,
    };
    // The column is read as it is, so a type that would need a cast does not fit.
    let declared = DataType::from_arrow(arrow, 2048).map(|data_type| Ty::of(data_type, precision));
    declared
        .filter(|ty| ty.arrow() == *arrow)
        .ok_or_else(|| Error::internal(format_args!("system table column of type {arrow}")))
}

/// The single empty row of a SELECT without FROM.
pub(super) fn plan_no_table() -> Result<From> {
    let plan = LogicalPlanBuilder::empty(true).build().map_err(from_datafusion)?;
    Ok(From { plan, scope: Scope::default(), needs_time_equality: false, external: None })
}

pub(super) fn plan_subquery(planned: Planned, alias: Option<&str>) -> From {
    let columns: Vec<ScopeColumn> = planned
        .columns
        .iter()
        .map(|c| ScopeColumn {
            name: c.name.as_str().into(),
            column: c.column.clone(),
            ty: c.ty,
            role: Role::Data,
            nameless: c.nameless,
        })
        .collect();
    let timeline = planned.columns.iter().position(|c| c.timeline);
    let precision = columns.iter().find(|c| c.ty.is_timestamp()).map_or(Precision::Ms, |c| c.ty.precision);
    let table = ScopeTable {
        alias: alias.map(Into::into),
        kind: SourceKind::Subquery,
        columns,
        timeline,
        key: None,
        ordered: planned.ordered,
        precision,
        names: ColumnNames::default(),
    };
    let scope = Scope { tables: vec![table], driving: timeline.map(|_| 0), ..Scope::default() };
    From { plan: planned.plan, scope, needs_time_equality: false, external: None }
}
