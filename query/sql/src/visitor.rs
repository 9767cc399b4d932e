//! Walks over sqlparser's tree.
//!
//! sqlparser compiles its whole walk again for each visitor type. These functions call `dyn` hooks, so there is one copy
//! for reading and one for rewriting. `clippy.toml` bans the generic forms.
#![expect(clippy::disallowed_methods, reason = "the only copies of sqlparser's walks")]

use std::ops::ControlFlow;

use model::{Error, Result};
use sqlparser::ast::{self, Expr, NamedWindowDefinition, Query, Select, TableFactor, ValueWithSpan};

/// Declares a trait of hooks that do nothing by default, and implements sqlparser's trait for a `dyn` reference to it.
macro_rules! hooks {
    ($(#[$doc:meta])* $visibility:vis trait $name:ident { $($(#[$hook_doc:meta])* $hook:ident($node:ty);)* }) => {
        $(#[$doc])*
        $visibility trait $name {
            $($(#[$hook_doc])*
            fn $hook(&mut self, _: $node) -> ControlFlow<Error> {
                ControlFlow::Continue(())
            })*
        }

        impl ast::$name for Dynamic<'_, dyn $name + '_> {
            type Break = Error;

            $(fn $hook(&mut self, node: $node) -> ControlFlow<Error> {
                self.0.$hook(node)
            })*
        }
    };
}

struct Dynamic<'a, V: ?Sized>(&'a mut V);

hooks! {
    /// Hooks that read nodes. An error stops the walk.
    pub(crate) trait Visitor {
        pre_visit_query(&Query);
        post_visit_query(&Query);
        pre_visit_select(&Select);
        pre_visit_table_factor(&TableFactor);
        pre_visit_expr(&Expr);
        post_visit_expr(&Expr);
    }
}

hooks! {
    /// Hooks that change nodes. An error stops the walk.
    pub trait VisitorMut {
        /// Called before the parts of a query.
        pre_visit_query(&mut Query);
        /// Called after the parts of a query.
        post_visit_query(&mut Query);
        /// Called before the clauses of a SELECT.
        pre_visit_select(&mut Select);
        /// Called after the clauses of a SELECT.
        post_visit_select(&mut Select);
        /// Called before the parts of an item of FROM.
        pre_visit_table_factor(&mut TableFactor);
        /// Called before the operands of an expression.
        pre_visit_expr(&mut Expr);
        /// Called after the operands of an expression.
        post_visit_expr(&mut Expr);
        /// Called for a literal or a parameter.
        pre_visit_value(&mut ValueWithSpan);
    }
}

/// Where a walk that reads starts.
#[derive(Clone, Copy, Debug)]
pub enum Node<'a> {
    /// A query with its subqueries.
    Query(&'a Query),
    /// One definition of a WINDOW clause.
    Window(&'a NamedWindowDefinition),
    /// An expression with its subqueries.
    Expr(&'a Expr),
}

/// Where a walk that rewrites starts.
#[derive(Debug)]
pub enum NodeMut<'a> {
    /// A query with its subqueries.
    Query(&'a mut Query),
    /// A SELECT with its subqueries.
    Select(&'a mut Select),
    /// An expression with its subqueries.
    Expr(&'a mut Expr),
}

/// Calls `visitor` for `root` and every node below it, until the first error.
#[inline(never)]
pub(crate) fn visit(root: Node<'_>, visitor: &mut dyn Visitor) -> Result<()> {
    let visitor = &mut Dynamic(visitor);
    let flow = match root {
        Node::Query(query) => ast::Visit::visit(query, visitor),
        Node::Window(window) => ast::Visit::visit(window, visitor),
        Node::Expr(expr) => ast::Visit::visit(expr, visitor),
    };
    flow.break_value().map_or(Ok(()), Err)
}

/// Lets `visitor` change `root` and every node below it, until the first error.
#[inline(never)]
pub fn visit_mut(root: NodeMut<'_>, visitor: &mut dyn VisitorMut) -> Result<()> {
    let visitor = &mut Dynamic(visitor);
    let flow = match root {
        NodeMut::Query(query) => ast::VisitMut::visit(query, visitor),
        NodeMut::Select(select) => ast::VisitMut::visit(select, visitor),
        NodeMut::Expr(expr) => ast::VisitMut::visit(expr, visitor),
    };
    flow.break_value().map_or(Ok(()), Err)
}

/// Calls `f` for every expression below `root`, each before its operands.
pub fn for_each_expr(root: Node<'_>, f: &mut dyn FnMut(&Expr)) {
    struct Each<'a>(&'a mut dyn FnMut(&Expr));

    impl Visitor for Each<'_> {
        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
            self.0(expr);
            ControlFlow::Continue(())
        }
    }

    // The hook never fails.
    let _ = visit(root, &mut Each(f));
}
