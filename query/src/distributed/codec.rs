//! Encodes schemas, expressions and single operators with datafusion-proto.

use std::fmt;
use std::sync::Arc;

use arrow_schema::{Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result as DfResult, internal_datafusion_err, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt as _,
    PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::physical_expr_node::ExprType;
use datafusion_proto::protobuf::{self, PhysicalExprNode, PhysicalExtensionExprNode, PhysicalPlanNode};
use model::Error;
use prost::Message as _;

use crate::error::to_datafusion;
use crate::function::{decode_udaf, decode_udf, encode_udaf, encode_udf};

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

/// Encodes one of DataFusion's operators without its input.
pub(super) fn encode_operator(operator: Arc<dyn ExecutionPlan>) -> DfResult<Vec<u8>> {
    let converter = Converter::default();
    Ok(PhysicalPlanNode::try_from_physical_plan_with_converter(operator, &Functions, &converter)?
        .encode_to_vec())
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

/// Leaves out an operator's input, and makes each subexpression a message of its own: prost decodes at most 100 nested
/// messages, which is fewer than a statement's expressions need.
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
        self.input.clone().ok_or_else(|| internal_datafusion_err!("an expression contains a plan"))
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> DfResult<PhysicalExprNode> {
        let node = serialize_physical_expr_with_converter(expr, codec, self)?;
        if expr.children().is_empty() {
            return Ok(node);
        }
        let wrapped = PhysicalExtensionExprNode { expr: node.encode_to_vec(), inputs: Vec::new() };
        Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(wrapped)) })
    }

    fn proto_to_physical_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        let Some(ExprType::Extension(wrapped)) = &node.expr_type else {
            return self.default_proto_to_physical_expr(node, schema, context);
        };
        let node = PhysicalExprNode::decode(wrapped.expr.as_slice()).map_err(malformed)?;
        self.default_proto_to_physical_expr(&node, schema, context)
    }
}

/// Encodes the dialect's functions.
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
        _bytes: &[u8],
        _inputs: &[Arc<dyn ExecutionPlan>],
        _context: &TaskContext,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Err(malformed("unknown operator"))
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
