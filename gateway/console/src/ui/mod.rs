//! Html. maud escapes every value, so names and values stay text.

pub(super) mod chart;
mod fold;
pub(super) mod format;
mod frame;
pub(super) mod graph;
mod pager;
mod widgets;

pub(super) use self::fold::{database_options, fold, internal_fold};
pub(super) use self::frame::{Frame, HOME, Section, document};
pub(super) use self::pager::Pager;
pub(super) use self::widgets::{
    Action, Tone, badge, empty, error, failed_page, held_line, href, notice, rows_line, stat, table,
};
