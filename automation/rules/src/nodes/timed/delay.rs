//! `delay`: passes a message on later.

use async_trait::async_trait;
use model::Result;
use model::rules::{Held, Message};

use super::held::{Emission, Holder};
use super::{SECONDS_MAX, now_ms};
use crate::context::Context;
use crate::node::{Background, Node, Setup};
use crate::output::Output;
use crate::template::Template;

const PATTERN_KEY: &str = "periodInSecondsPattern";
const PENDING_MAX: u32 = 100_000;
const RETRIES_MAX: u32 = 3;

struct Delay {
    seconds: u32,
    /// Replaces `seconds`.
    pattern: Option<Template>,
    holder: Holder,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let seconds = config.integer("periodInSeconds", 0..=SECONDS_MAX)?.unwrap_or(60);
    let mut pattern = None;
    if config.boolean("useMetadataPeriodInSecondsPatterns")? == Some(true) {
        let text = config.required_text(PATTERN_KEY)?;
        pattern = Some(Template::of_field(config, PATTERN_KEY, &text)?);
    }
    config.ignore(&[PATTERN_KEY]);
    let pending_max = config.integer("maxPendingMsgs", 1..=PENDING_MAX)?.unwrap_or(1_000);
    let holder = Holder { pending_max, is_per_originator: false, retries_max: RETRIES_MAX };
    Ok(Box::new(Delay { seconds, pattern, holder }))
}

#[async_trait]
impl Node for Delay {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let seconds = match &self.pattern {
            None => self.seconds,
            Some(pattern) => {
                let seconds = pattern.render(&message)?.trim().parse::<u32>().ok();
                seconds.filter(|seconds| *seconds <= SECONDS_MAX).ok_or_else(|| {
                    pattern.unusable(format_args!("is not an integer from 0 to {SECONDS_MAX}"))
                })?
            }
        };
        self.holder.hold(message, now_ms(cx) + i64::from(seconds) * 1_000, cx).await
    }

    fn background(&self) -> Option<Background> {
        Some(Background::Singleton)
    }

    async fn run(&self, cx: &Context<'_>) {
        let emission = |Held { id, queue, queued, .. }| Emission { ids: vec![id], queue, queued };
        self.holder.run(cx, |due, _| due.into_iter().map(emission).collect()).await;
    }
}
