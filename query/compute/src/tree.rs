//! Walks over DataFusion's expressions and plans.
//!
//! The methods of [`TreeNode`] are compiled again for each closure. These take `dyn` closures, so each walk is compiled
//! once. `clippy.toml` bans the generic forms.
#![expect(clippy::disallowed_methods, reason = "the only copies of DataFusion's walks")]

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;

/// Replaces a node, or returns it unchanged.
pub type Rewrite<'f, T> = dyn FnMut(T) -> Result<Transformed<T>> + 'f;
/// Reads a node, and decides how the walk continues.
pub type Visit<'f, T> = dyn FnMut(&T) -> Result<TreeNodeRecursion> + 'f;

/// The walks over an expression or a plan. They do not enter subqueries.
pub trait Tree: Sized {
    /// Visits every node, each before its children.
    fn walk<'n>(
        &'n self,
        f: &mut dyn FnMut(&'n Self) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion>;

    /// Visits the direct children.
    fn walk_children(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion>;

    /// Whether `test` holds for any node.
    fn any_node(&self, test: &mut dyn FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let end = self.walk(&mut |node| {
            Ok(if test(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(end == TreeNodeRecursion::Stop)
    }

    /// Rewrites every node, each after its children.
    fn rewrite_up(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// Rewrites every node, each before its children.
    fn rewrite_down(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// Rewrites the direct children.
    fn rewrite_children(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>>;
}

macro_rules! trees {
    ($($node:ty),*) => {$(
        impl Tree for $node {
            #[inline(never)]
            fn walk<'n>(
                &'n self,
                f: &mut dyn FnMut(&'n Self) -> Result<TreeNodeRecursion>,
            ) -> Result<TreeNodeRecursion> {
                self.apply(f)
            }

            #[inline(never)]
            fn walk_children(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion> {
                self.apply_children(f)
            }

            #[inline(never)]
            fn rewrite_up(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>> {
                self.transform_up(f)
            }

            #[inline(never)]
            fn rewrite_down(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>> {
                self.transform_down(f)
            }

            #[inline(never)]
            fn rewrite_children(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>> {
                self.map_children(f)
            }
        }
    )*};
}

trees!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);

/// The walks over the expressions and subqueries of a logical plan.
pub trait PlanTree: Sized {
    /// Visits every node of the plan and of its subqueries, each before its children.
    fn walk_with_subqueries(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion>;

    /// Visits the subqueries in the expressions of this node.
    fn walk_subqueries(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion>;

    /// Visits the expressions of this node, but not their operands.
    fn walk_expressions(&self, f: &mut Visit<'_, Expr>) -> Result<TreeNodeRecursion>;

    /// Rewrites every node of the plan and of its subqueries, each after its children.
    fn rewrite_up_with_subqueries(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// Rewrites every node of the plan and of its subqueries, each before its children.
    fn rewrite_down_with_subqueries(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>>;

    /// Rewrites the expressions of this node, but not their operands.
    fn rewrite_expressions(self, f: &mut Rewrite<'_, Expr>) -> Result<Transformed<Self>>;
}

impl PlanTree for LogicalPlan {
    #[inline(never)]
    fn walk_with_subqueries(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion> {
        self.apply_with_subqueries(f)
    }

    #[inline(never)]
    fn walk_subqueries(&self, f: &mut Visit<'_, Self>) -> Result<TreeNodeRecursion> {
        self.apply_subqueries(f)
    }

    #[inline(never)]
    fn walk_expressions(&self, f: &mut Visit<'_, Expr>) -> Result<TreeNodeRecursion> {
        self.apply_expressions(f)
    }

    #[inline(never)]
    fn rewrite_up_with_subqueries(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>> {
        self.transform_up_with_subqueries(f)
    }

    #[inline(never)]
    fn rewrite_down_with_subqueries(self, f: &mut Rewrite<'_, Self>) -> Result<Transformed<Self>> {
        self.transform_down_with_subqueries(f)
    }

    #[inline(never)]
    fn rewrite_expressions(self, f: &mut Rewrite<'_, Expr>) -> Result<Transformed<Self>> {
        self.map_expressions(f)
    }
}
