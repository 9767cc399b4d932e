// consume.cjs TOPIC GROUP earliest|latest patient|quick: prints messages as `kcat -J` does, until SIGTERM.
const { Kafka } = require("kafkajs");

async function main(topic, groupId, start, pace) {
  // By default it takes 5 s to close, and 20 s to give up on a dead coordinator.
  const waits = pace === "quick" ? { maxWaitTimeInMs: 300, retry: { initialRetryTime: 50, maxRetryTime: 300 } } : {};
  const kafka = new Kafka({ ...JSON.parse(process.env.KAFKA), retry: waits.retry });
  const consumer = kafka.consumer({ groupId, ...waits });
  process.once("SIGTERM", () => consumer.disconnect().then(() => process.exit()));
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: start === "earliest" });
  await consumer.run({
    async eachMessage({ partition, message }) {
      const [key, payload] = [message.key?.toString() ?? null, message.value.toString()];
      const [offset, ts] = [Number(message.offset), Number(message.timestamp)];
      console.log(JSON.stringify({ partition, offset, key, payload, ts }));
    },
  });
}

main(...process.argv.slice(2));
