// Resets a group to the start of the topic with the same name.
const { Kafka } = require("kafkajs");

async function main(name) {
  const admin = new Kafka(JSON.parse(process.env.KAFKA)).admin();
  await admin.connect();
  await admin.resetOffsets({ groupId: name, topic: name, earliest: true });
  await admin.disconnect();
}

main(process.argv[2]).then(() => process.exit(0));
