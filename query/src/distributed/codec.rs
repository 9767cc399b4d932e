//! Encodes schemas, expressions and single operators with datafusion-proto.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use arrow_schema::{Schema, SchemaRef};
use compute::error::to_datafusion;
use compute::function::{Compiled, decode_udaf, decode_udf, encode_udaf, encode_udf};
use compute::operator::scan::VnodeScan;
use compute::operator::steps::{Grouping, Steps, StepsExec};
use compute::source::{RestrictedSource, ScanBounds, TableUids};
use datafusion::common::{DataFusionError, Result as DfResult, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt as _,
    PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::physical_expr_node::ExprType;
use datafusion_proto::protobuf::physical_plan_node::PhysicalPlanType;
use datafusion_proto::protobuf::{
    self, PhysicalExprNode, PhysicalExtensionExprNode, PhysicalExtensionNode, PhysicalPlanNode,
};
use model::Error;
use prost::Message as _;
use serde::Serialize;

/// Marks an expression that is wrapped in [`Compiled`].
const COMPILED: &[u8] = b"compiled";
/// Precedes the parameters of a [`StepsExec`].
const STEPS: &[u8] = b"steps:";
/// Precedes those parameters and a [`Grouping`] other than the default.
const GROUPED_STEPS: &[u8] = b"grouped steps:";
/// Precedes the [`ScanBounds`] of the scan that is its input.
const BOUNDS: &[u8] = b"bounds:";
/// Precedes the tables to which the scan that is its input is restricted.
const WITHIN: &[u8] = b"within:";

pub(super) fn encode_schema(schema: &Schema) -> DfResult<Vec<u8>> {
    Ok(protobuf::Schema::try_from(schema)?.encode_to_vec())
}

pub(super) fn decode_schema(bytes: &[u8]) -> DfResult<SchemaRef> {
    Ok(Arc::new(Schema::try_from(&protobuf::Schema::decode(bytes).map_err(malformed)?)?))
}

pub(super) fn encode_expr(expr: &Arc<dyn PhysicalExpr>) -> DfResult<Vec<u8>> {
    Ok(Converter::default().physical_expr_to_proto(expr, &Functions)?.encode_to_vec())
}

pub(super) fn decode_expr(
    bytes: &[u8],
    schema: &Schema,
    context: &TaskContext,
) -> DfResult<Arc<dyn PhysicalExpr>> {
    let node = PhysicalExprNode::decode(bytes).map_err(malformed)?;
    let context = PhysicalPlanDecodeContext::new(context, &Functions);
    Converter::default().proto_to_physical_expr(&node, schema, &context)
}

/// Encodes one of DataFusion's operators, or the steps of counters, without its input.
pub(super) fn encode_operator(operator: Arc<dyn ExecutionPlan>) -> DfResult<Vec<u8>> {
    // The library would encode the input of an extension too.
    if let Some(exec) = operator.downcast_ref::<StepsExec>() {
        let steps = exec.steps();
        if steps.grouping == Grouping::default() {
            return encode_extension(STEPS, steps);
        }
        return encode_extension(GROUPED_STEPS, &(steps, steps.grouping));
    }
    let converter = Converter::default();
    Ok(PhysicalPlanNode::try_from_physical_plan_with_converter(operator, &Functions, &converter)?
        .encode_to_vec())
}

/// Encodes the bounds of a scan as the first operator above it.
pub(super) fn encode_bounds(bounds: &ScanBounds) -> DfResult<Vec<u8>> {
    encode_extension(BOUNDS, bounds)
}

/// Encodes the tables of a restricted scan as the first operator above it.
pub(super) fn encode_within(tables: &TableUids) -> DfResult<Vec<u8>> {
    encode_extension(WITHIN, tables)
}

fn encode_extension(kind: &[u8], parameters: &impl Serialize) -> DfResult<Vec<u8>> {
    let mut node = kind.to_vec();
    postcard::to_extend(parameters, &mut node).map_err(malformed)?;
    let extension = PhysicalExtensionNode { node, inputs: vec![PhysicalPlanNode::default()] };
    let physical_plan_type = Some(PhysicalPlanType::Extension(extension));
    Ok(PhysicalPlanNode { physical_plan_type }.encode_to_vec())
}

/// Rebuilds an operator over `input`.
pub(super) fn decode_operator(
    bytes: &[u8],
    input: Arc<dyn ExecutionPlan>,
    context: &TaskContext,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    let node = PhysicalPlanNode::decode(bytes).map_err(malformed)?;
    node.try_into_physical_plan_with_converter(context, &Functions, &Converter { input: Some(input) })
}

pub(super) fn malformed(reason: impl fmt::Display) -> DataFusionError {
    let error = Error::internal(format_args!("malformed query plan: {reason}"));
    to_datafusion(error.hint("run the same Tidemark version on all nodes"))
}

/// Leaves out an operator's input, and encodes each expression as a flat list of nodes. Statements nest deeper than
/// prost decodes, and datafusion-proto's recursion could overflow the stack.
#[derive(Default)]
struct Converter {
    input: Option<Arc<dyn ExecutionPlan>>,
}

impl PhysicalProtoConverterExtension for Converter {
    fn execution_plan_to_proto(
        &self,
        _input: &Arc<dyn ExecutionPlan>,
        _codec: &dyn PhysicalExtensionCodec,
    ) -> DfResult<PhysicalPlanNode> {
        Ok(PhysicalPlanNode::default())
    }

    fn proto_to_execution_plan(
        &self,
        _input: &PhysicalPlanNode,
        _context: &PhysicalPlanDecodeContext<'_>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.input.clone().ok_or_else(|| malformed("an operator has no input"))
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> DfResult<PhysicalExprNode> {
        let source = Compiled::source(expr);
        let operands = Operands(RefCell::new(vec![Some(Arc::clone(source.unwrap_or(expr)))]));
        let mut nodes = Vec::new();
        while let Some(expr) = operands.take(nodes.len()) {
            nodes.push(serialize_physical_expr_with_converter(&expr, codec, &operands)?);
        }
        let list = PhysicalExtensionExprNode {
            expr: source.map_or_else(Vec::new, |_| COMPILED.to_vec()),
            inputs: nodes,
        };
        Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(list)) })
    }

    fn proto_to_physical_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        let Some(ExprType::Extension(list)) = &node.expr_type else {
            return Err(malformed("an expression is not a list"));
        };
        let operands = Operands(RefCell::new(vec![None; list.inputs.len()]));
        for (index, node) in list.inputs.iter().enumerate().rev() {
            let expr = operands.default_proto_to_physical_expr(node, schema, context)?;
            if let Some(slot) = operands.0.borrow_mut().get_mut(index) {
                *slot = Some(expr);
            }
        }
        let expr = operands.take(0).ok_or_else(|| malformed("an expression is empty"))?;
        Ok(if list.expr == COMPILED { Compiled::wrap(expr) } else { expr })
    }
}

/// The nodes of one expression, parents first. A node refers to an operand by its index.
struct Operands(RefCell<Vec<Option<Arc<dyn PhysicalExpr>>>>);

impl Operands {
    fn take(&self, index: usize) -> Option<Arc<dyn PhysicalExpr>> {
        self.0.borrow_mut().get_mut(index)?.take()
    }
}

impl PhysicalProtoConverterExtension for Operands {
    fn execution_plan_to_proto(
        &self,
        _plan: &Arc<dyn ExecutionPlan>,
        _codec: &dyn PhysicalExtensionCodec,
    ) -> DfResult<PhysicalPlanNode> {
        internal_err!("an expression contains a plan")
    }

    fn proto_to_execution_plan(
        &self,
        _plan: &PhysicalPlanNode,
        _context: &PhysicalPlanDecodeContext<'_>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Err(malformed("an expression contains a plan"))
    }

    fn physical_expr_to_proto(
        &self,
        operand: &Arc<dyn PhysicalExpr>,
        _codec: &dyn PhysicalExtensionCodec,
    ) -> DfResult<PhysicalExprNode> {
        let mut operands = self.0.borrow_mut();
        let reference = PhysicalExprNode { expr_id: Some(operands.len() as u64), expr_type: None };
        operands.push(Some(Arc::clone(operand)));
        Ok(reference)
    }

    fn proto_to_physical_expr(
        &self,
        reference: &PhysicalExprNode,
        _schema: &Schema,
        _context: &PhysicalPlanDecodeContext<'_>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        let operand = reference.expr_id.and_then(|index| self.take(usize::try_from(index).ok()?));
        operand.ok_or_else(|| malformed("an operand is missing"))
    }
}

/// Encodes the functions of both SQL modes.
#[derive(Debug)]
struct Functions;

impl PhysicalExtensionCodec for Functions {
    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        _bytes: &mut Vec<u8>,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<()> {
        internal_err!("{} cannot run on another node", node.name())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        _context: &TaskContext,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        if let (Some(tables), [input]) = (bytes.strip_prefix(WITHIN), inputs) {
            let scan = input.downcast_ref::<VnodeScan>().ok_or_else(|| malformed("tables without a scan"))?;
            let tables: TableUids = postcard::from_bytes(tables).map_err(malformed)?;
            let vnodes =
                scan.vnodes().iter().map(|vnode| RestrictedSource::wrap(Arc::clone(vnode), tables.clone()));
            return Ok(Arc::new(scan.with_vnodes(vnodes.collect())));
        }
        if let (Some(bounds), [input]) = (bytes.strip_prefix(BOUNDS), inputs) {
            let scan = input.downcast_ref::<VnodeScan>().ok_or_else(|| malformed("bounds without a scan"))?;
            return Ok(Arc::new(scan.bounded(&Arc::new(postcard::from_bytes(bounds).map_err(malformed)?))));
        }
        if let (Some(parameters), [input]) = (bytes.strip_prefix(GROUPED_STEPS), inputs) {
            let (steps, grouping): (Steps, Grouping) = postcard::from_bytes(parameters).map_err(malformed)?;
            return Ok(StepsExec::over(Arc::clone(input), Steps { grouping, ..steps }));
        }
        let (Some(steps), [input]) = (bytes.strip_prefix(STEPS), inputs) else {
            return Err(malformed("unknown operator"));
        };
        Ok(StepsExec::over(Arc::clone(input), postcard::from_bytes(steps).map_err(malformed)?))
    }

    fn try_encode_udf(&self, udf: &ScalarUDF, bytes: &mut Vec<u8>) -> DfResult<()> {
        bytes.extend(encode_udf(udf).map_err(to_datafusion)?);
        Ok(())
    }

    fn try_decode_udf(&self, name: &str, bytes: &[u8]) -> DfResult<Arc<ScalarUDF>> {
        decode_udf(name, bytes).map_err(to_datafusion)
    }

    fn try_encode_udaf(&self, udaf: &AggregateUDF, bytes: &mut Vec<u8>) -> DfResult<()> {
        bytes.extend(encode_udaf(udaf).map_err(to_datafusion)?);
        Ok(())
    }

    fn try_decode_udaf(&self, name: &str, bytes: &[u8]) -> DfResult<Arc<AggregateUDF>> {
        decode_udaf(name, bytes).map_err(to_datafusion)
    }
}
