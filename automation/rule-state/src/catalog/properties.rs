//! The properties of a queue, under the names of ThingsBoard's REST API.

use model::fields::Fields;
use model::rules::{ProcessingStrategy, QueueSettings, SubmitStrategy};
use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::Object;

const PARTITIONS_MAX: u32 = 64;
const LABEL_BYTES_MAX: usize = 255;
const DAY_SEC: u32 = 86_400;
/// Listed only while it is false.
const ENABLED: &str = "enabled";
const PROCESSING: &str = "processingStrategy.";
/// These may be written without [`PROCESSING`].
const SHORT_KEYS: [&str; 4] =
    ["retries", "failurePercentage", "pauseBetweenRetries", "maxPauseBetweenRetries"];
const SUBMIT_TYPES: [(&str, SubmitStrategy); 5] = [
    ("BURST", SubmitStrategy::Burst),
    ("BATCH", SubmitStrategy::Batch),
    ("SEQUENTIAL_BY_ORIGINATOR", SubmitStrategy::SequentialByOriginator),
    ("SEQUENTIAL_BY_TENANT", SubmitStrategy::SequentialByTenant),
    ("SEQUENTIAL", SubmitStrategy::Sequential),
];
const PROCESSING_TYPES: [(&str, ProcessingStrategy); 6] = [
    ("SKIP_ALL_FAILURES", ProcessingStrategy::SkipAllFailures),
    ("SKIP_ALL_FAILURES_AND_TIMED_OUT", ProcessingStrategy::SkipAllFailuresAndTimedOut),
    ("RETRY_ALL", ProcessingStrategy::RetryAll),
    ("RETRY_FAILED", ProcessingStrategy::RetryFailed),
    ("RETRY_TIMED_OUT", ProcessingStrategy::RetryTimedOut),
    ("RETRY_FAILED_AND_TIMED_OUT", ProcessingStrategy::RetryFailedAndTimedOut),
];
const FANOUTS: [(&str, bool); 2] = [("inline", false), ("enqueue", true)];

/// `old` with the given properties, which are nested or have dotted keys.
pub(super) fn with_properties(old: &QueueSettings, properties: Object) -> Result<QueueSettings> {
    let given = flatten(properties)?;
    let known = flatten(to_properties(old))?;
    if let Some(key) = given.keys().find(|key| !known.contains_key(*key) && *key != ENABLED) {
        return Err(Error::with(Code::QueueConfig, format_args!("unknown property {key}")));
    }
    let mut fields = Fields::new(Code::QueueConfig, "queue".to_owned(), given);
    let mut integer = |key, range, old| fields.integer(key, range).map(|new| new.unwrap_or(old));
    let new = QueueSettings {
        poll_interval_ms: integer("pollInterval", 1..=60_000, old.poll_interval_ms)?,
        partitions: integer("partitions", 1..=PARTITIONS_MAX, old.partitions)?,
        pack_timeout_ms: integer("packProcessingTimeout", 1..=DAY_SEC * 1_000, old.pack_timeout_ms)?,
        // ThingsBoard writes 0 for the strategies that have no batches.
        batch_size: integer("submitStrategy.batchSize", 0..=1_000_000, old.batch_size)?,
        retries: integer("processingStrategy.retries", 0..=1_000_000, old.retries)?,
        pause_sec: integer("processingStrategy.pauseBetweenRetries", 0..=DAY_SEC, old.pause_sec)?,
        pause_max_sec: integer("processingStrategy.maxPauseBetweenRetries", 0..=DAY_SEC, old.pause_max_sec)?,
        label: fields.text("topic")?.unwrap_or_else(|| old.label.clone()),
        is_consumer_per_partition: fields
            .boolean("consumerPerPartition")?
            .unwrap_or(old.is_consumer_per_partition),
        submit: fields.choice("submitStrategy.type", &SUBMIT_TYPES)?.unwrap_or(old.submit),
        processing: fields.choice("processingStrategy.type", &PROCESSING_TYPES)?.unwrap_or(old.processing),
        failure_percentage: fields
            .number("processingStrategy.failurePercentage")?
            .unwrap_or(old.failure_percentage),
        enqueues_fanout: fields.choice("fanout", &FANOUTS)?.unwrap_or(old.enqueues_fanout),
        excludes_own: fields.boolean("excludeOwn")?.unwrap_or(old.excludes_own),
        is_disabled: fields.boolean(ENABLED)?.map_or(old.is_disabled, |enabled| !enabled),
    };
    if new.label.len() > LABEL_BYTES_MAX {
        return Err(fields.invalid("topic", format_args!("must have at most {LABEL_BYTES_MAX} bytes")));
    }
    if !(0.0..=100.0).contains(&new.failure_percentage) {
        return Err(fields.invalid("processingStrategy.failurePercentage", "must be from 0 to 100"));
    }
    if new.submit == SubmitStrategy::Batch && new.batch_size == 0 {
        return Err(fields.invalid("submitStrategy.batchSize", "must be at least 1 with BATCH"));
    }
    Ok(new)
}

/// All properties, nested.
pub(crate) fn to_properties(settings: &QueueSettings) -> Object {
    let submit = json!({"type": name_of(&SUBMIT_TYPES, &settings.submit), "batchSize": settings.batch_size});
    let processing = json!({
        "type": name_of(&PROCESSING_TYPES, &settings.processing),
        "retries": settings.retries,
        "failurePercentage": settings.failure_percentage,
        "pauseBetweenRetries": settings.pause_sec,
        "maxPauseBetweenRetries": settings.pause_max_sec,
    });
    let members = [
        ("topic", settings.label.as_str().into()),
        ("pollInterval", settings.poll_interval_ms.into()),
        ("partitions", settings.partitions.into()),
        ("consumerPerPartition", settings.is_consumer_per_partition.into()),
        ("packProcessingTimeout", settings.pack_timeout_ms.into()),
        ("submitStrategy", submit),
        ("processingStrategy", processing),
        ("fanout", name_of(&FANOUTS, &settings.enqueues_fanout).into()),
        ("excludeOwn", settings.excludes_own.into()),
    ];
    let disabled = settings.is_disabled.then(|| (ENABLED, false.into()));
    members.into_iter().chain(disabled).map(|(key, value)| (key.to_owned(), value)).collect()
}

fn name_of<T: PartialEq>(choices: &[(&'static str, T)], value: &T) -> &'static str {
    choices.iter().find(|(_, choice)| choice == value).map_or("", |(name, _)| name)
}

/// Gives every property its full dotted key.
fn flatten(properties: Object) -> Result<Object> {
    let mut flat = Object::new();
    for (key, value) in properties {
        let members = match value {
            Value::Object(members) => {
                members.into_iter().map(|(k, value)| (format!("{key}.{k}"), value)).collect()
            }
            _ if SHORT_KEYS.contains(&key.as_str()) => vec![(format!("{PROCESSING}{key}"), value)],
            _ => vec![(key, value)],
        };
        for (key, value) in members {
            if flat.insert(key.clone(), value).is_some() {
                return Err(Error::with(Code::QueueConfig, format_args!("{key} is given twice")));
            }
        }
    }
    Ok(flat)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: Value) -> Result<QueueSettings> {
        with_properties(&QueueSettings::default(), serde_json::from_value(properties).unwrap())
    }

    #[test]
    fn every_property_is_read_and_written() {
        let settings = QueueSettings {
            label: "other".into(),
            poll_interval_ms: 1,
            partitions: 2,
            is_consumer_per_partition: false,
            pack_timeout_ms: 4,
            submit: SubmitStrategy::SequentialByTenant,
            batch_size: 5,
            processing: ProcessingStrategy::RetryTimedOut,
            retries: 6,
            failure_percentage: 7.5,
            pause_sec: 8,
            pause_max_sec: 9,
            enqueues_fanout: true,
            excludes_own: false,
            is_disabled: true,
        };
        assert_eq!(read(to_properties(&settings).into()).unwrap(), settings);
        let expected =
            QueueSettings { retries: 0, submit: SubmitStrategy::Batch, ..QueueSettings::default() };
        assert_eq!(read(json!({"retries": "0", "submitStrategy.type": "batch"})).unwrap(), expected);
    }

    #[test]
    fn errors_name_the_property() {
        for (properties, key) in [
            (json!({"partition": 1}), "unknown property partition"),
            (json!({"submitStrategy": {"size": 1}}), "submitStrategy.size"),
            (json!({"partitions": 0}), "partitions must be an integer from 1 to 64"),
            (json!({"failurePercentage": 101}), "failurePercentage"),
            (json!({"processingStrategy.type": "RETRY"}), "RETRY_ALL"),
            (json!({"submitStrategy": {"type": "BATCH", "batchSize": 0}}), "batchSize"),
            (json!({"retries": 1, "processingStrategy.retries": 2}), "twice"),
        ] {
            let error = read(properties).unwrap_err();
            assert!(error.code() == Code::QueueConfig && error.message().contains(key), "{error}");
        }
    }
}
