//! The live tail of a topic.
//!
//! The server keeps nothing between polls. Each one reads every vgroup without a consumer group, from the positions in
//! the page's `cursor`, and answers with the newest rows and the next cursor. `read` bounds the work, `entry` turns
//! the records that `search` accepts into text, and `markup` renders them for `assets/topic-tail.js`.

mod cursor;
mod entry;
mod markup;
mod read;
mod search;

use futures::StreamExt as _;
use model::{Code, Error};

use self::cursor::Cursor;
use self::entry::{Entries, View};
use self::markup::Update;
pub(super) use self::markup::panel;
use self::search::Search;
use crate::web::{Operator, Reply, fragment};

const CONCURRENT_VGROUPS: usize = 8;

pub(super) async fn poll(operator: Operator) -> Reply {
    let Operator { engine, session, params, .. } = &operator;
    let topic = engine.topic(session, params.required("name")?)?;
    if !topic.may_subscribe {
        let error = Error::with(Code::NoPrivilege, format_args!("topic={}", topic.info.name));
        return Err(error.hint("ask the topic's owner or root to grant SUBSCRIBE").into());
    }
    let back_s = params.parse("back", "a number of seconds", |text| text.parse::<u32>().ok())?.unwrap_or(0);
    let since_ns = operator.context().now_ns.saturating_sub(i64::from(back_s) * 1_000_000_000);
    // A topic that was created again under the same name may have other vgroups.
    let known = params.parse("cursor", "the cursor of the previous response", Cursor::parse)?;
    let from = known.filter(|cursor| cursor.topic == topic.info.id);
    let from = from.unwrap_or_else(|| Cursor::new(topic.info.id, since_ns));

    let vgroups = topic.database.log_vgroups();
    let mut update = Update {
        cursor: from.restricted_to(&vgroups),
        entries: Entries::default(),
        jumped_versions: 0,
        has_gap: false,
        failures: Vec::new(),
    };
    let search = Search::new(params.get("search").unwrap_or_default());
    let view = View { search, precision: topic.database.options.precision, zone: operator.zone };
    let read = |vgroup| Box::pin(read::newest(&operator, from.topic, vgroup, from.start(vgroup), &view));
    let reads = Vec::from_iter(vgroups.iter().copied().map(read));
    let mut reads = futures::stream::iter(reads).buffered(CONCURRENT_VGROUPS);
    for vgroup in vgroups {
        match reads.next().await {
            Some(Ok(found)) => {
                update.cursor.advance(vgroup, found.next);
                update.entries.merge(found.entries);
                update.jumped_versions = update.jumped_versions.saturating_add(found.jumped_versions);
                update.has_gap |= found.has_gap;
            }
            Some(Err(error)) => update.failures.push((vgroup, error)),
            None => break,
        }
    }
    Ok(fragment(update.render(operator.zone)))
}
