// produce.cjs TOPIC KEY COUNT OPTIONS: sends {"v": 0} and so on, in batches of 100.
const { CompressionTypes, Kafka } = require("kafkajs");

async function main(topic, key, count, options) {
  const { gzip, idempotent } = JSON.parse(options);
  const producer = new Kafka(JSON.parse(process.env.KAFKA)).producer(idempotent ? { idempotent } : {});
  await producer.connect();
  for (let first = 0; first < Number(count); first += 100) {
    const message = (_, i) => ({ key, value: JSON.stringify({ v: first + i }), headers: { site: "north" } });
    const messages = Array.from({ length: Math.min(100, count - first) }, message);
    await producer.send({ topic, messages, compression: gzip ? CompressionTypes.GZIP : undefined });
  }
  await producer.disconnect();
}

main(...process.argv.slice(2));
