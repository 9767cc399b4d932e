use arrow::array::{FixedSizeBinaryArray, NullArray, StringArray};
use arrow::compute::cast;
use arrow_flight::encode::{DictionaryHandling, FlightDataEncoderBuilder};
use futures::TryStreamExt as _;
use query::binding::Binding;
use rand::rngs::StdRng;
use rand::seq::{IndexedMutRandom as _, IndexedRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::*;

fn samples() -> Vec<RecordBatch> {
    let text: ArrayRef = Arc::new(StringArray::from(vec![Some("1"), None, Some("000000000000000000002")]));
    let types = [
        "Boolean",
        "Int16",
        "Float64",
        "Decimal128(9, 2)",
        "Utf8",
        "LargeBinary",
        "Utf8View",
        "Dictionary(Int32, Utf8)",
    ];
    let mut arrays = Vec::from(types.map(|name| cast(&text, &name.parse().unwrap()).unwrap()));
    arrays.push(Arc::new(arrow::array::TimestampSecondArray::from(vec![1, 2, 3])));
    arrays.push(Arc::new(FixedSizeBinaryArray::try_from_iter([b"ab"; 3].into_iter()).unwrap()));
    arrays.push(Arc::new(NullArray::new(3)));
    arrays
        .into_iter()
        .map(|array| RecordBatch::try_from_iter_with_nullable([("a", array, true)]).unwrap())
        .collect()
}

fn encode(batch: &RecordBatch) -> Vec<FlightData> {
    let encoder = FlightDataEncoderBuilder::new().with_dictionary_handling(DictionaryHandling::Resend);
    futures::executor::block_on(encoder.build(futures::stream::iter([Ok(batch.clone())])).try_collect())
        .unwrap()
}

fn decode(messages: &[FlightData]) -> Result<Vec<RecordBatch>> {
    let mut decoder = Decoder::default();
    messages.iter().filter_map(|message| decoder.decode(message).transpose()).collect()
}

#[test]
fn batches_round_trip() {
    for batch in samples() {
        assert_eq!(decode(&encode(&batch)).unwrap(), [batch]);
    }
}

#[test]
fn fuzz_ipc_streams() {
    let streams = Vec::from_iter(samples().iter().map(encode));
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..std::env::var("FUZZ_CASES").map_or(20_000, |cases| cases.parse().unwrap()) {
        let mut messages = streams.choose(&mut rng).unwrap().clone();
        for _ in 0..rng.random_range(1..4) {
            let message = messages.choose_mut(&mut rng).unwrap();
            let part = if rng.random_bool(0.8) { &mut message.data_header } else { &mut message.data_body };
            let mut bytes = part.to_vec();
            if let Some(byte) = bytes.choose_mut(&mut rng) {
                *byte = *[0, 0xFF, rng.random_range(0..32), rng.random()].choose(&mut rng).unwrap();
            }
            *part = bytes.into();
        }
        for batch in decode(&messages).unwrap_or_default() {
            batch.columns().iter().for_each(|array| array.to_data().validate_full().unwrap());
            let _ = Binding::new(batch.columns().to_vec()).unwrap().constants(0);
        }
    }
}
