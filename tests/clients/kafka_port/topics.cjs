// Prints the names of the topics as a JSON array.
const { Kafka } = require("kafkajs");

async function main() {
  const admin = new Kafka(JSON.parse(process.env.KAFKA)).admin();
  await admin.connect();
  console.log(JSON.stringify(await admin.listTopics()));
  await admin.disconnect();
}

main();
