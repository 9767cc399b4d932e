// MQTT.js in Node.js against the MQTT listeners. The server lets anonymous clients keep sessions.

const assert = require("node:assert/strict");
const { on, once } = require("node:events");
const { readFileSync } = require("node:fs");
const { test } = require("node:test");
const mqtt = require("mqtt");

const { env } = process;
const URLS = {
  mqtt: `mqtt://${env.TIDEMARK_TEST_MQTT}`,
  mqtts: `mqtts://${env.TIDEMARK_TEST_MQTTS}`,
  ws: `ws://${env.TIDEMARK_TEST_MQTT_WS}/mqtt`,
  wss: `wss://${env.TIDEMARK_TEST_MQTT_WSS}/any/path`,
};
const PATIENCE = { timeout: 60_000 };
const ca = readFileSync(env.TIDEMARK_TEST_CA);

/** A connected client that ends with the test `t`. `take(count)` waits for its next PUBLISH packets. */
async function connect(t, url, protocolVersion, options = {}) {
  const protocolId = protocolVersion === 3 ? "MQIsdp" : "MQTT";
  const client = mqtt.connect(url, { protocolId, protocolVersion, ca, reconnectPeriod: 0, ...options });
  t.after(() => client.end(true));
  const messages = on(client, "message");
  client.take = async (count) => {
    const packets = [];
    while (packets.length < count) packets.push((await messages.next()).value[2]);
    return packets;
  };
  [client.connack] = await once(client, "connect");
  return client;
}

for (const version of [3, 4, 5]) {
  for (const [scheme, url] of Object.entries(URLS)) {
    test(`every QoS and a large message, level ${version} over ${scheme}`, PATIENCE, async (t) => {
      const client = await connect(t, url, version);
      await client.subscribeAsync("echo", { qos: 2 });
      for (const qos of [0, 1, 2]) {
        const payload = Buffer.alloc(qos === 1 ? 228_000 : 3, "\0\xff", "latin1");
        await client.publishAsync("echo", payload, { qos });
        const [packet] = await client.take(1);
        assert.ok(packet.qos === qos && packet.payload.equals(payload));
      }
    });
  }

  test(`an offline subscriber gets its messages in order, level ${version}`, PATIENCE, async (t) => {
    const clientId = `sleeper-${version}`;
    const session = { clientId, clean: false, properties: { sessionExpiryInterval: 3600 } };
    const before = await connect(t, URLS.ws, version, session);
    await before.subscribeAsync(clientId, { qos: 1 });
    await before.endAsync();

    const publisher = await connect(t, URLS.ws, version);
    const numbers = Array.from({ length: 1000 }, (_, number) => String(number));
    await Promise.all(numbers.map((number) => publisher.publishAsync(clientId, number, { qos: 1 })));

    const after = await connect(t, URLS.wss, version, session);
    // MQTT 3.1 has no Session Present flag.
    assert.equal(after.connack.sessionPresent, version > 3);
    const received = (await after.take(1000)).map((packet) => String(packet.payload));
    assert.deepEqual(received, numbers);
  });
}

test("a member of a share gets its subscription identifier", PATIENCE, async (t) => {
  const member = await connect(t, URLS.ws, 5);
  await member.subscribeAsync("$share/workers/jobs/+", { qos: 1, properties: { subscriptionIdentifier: 42 } });
  await (await connect(t, URLS.mqtt, 4)).publishAsync("jobs/1", "run", { qos: 1 });
  const [packet] = await member.take(1);
  assert.deepEqual([packet.topic, packet.properties.subscriptionIdentifier], ["jobs/1", 42]);
});
