const assert = require("node:assert/strict");
const { test } = require("node:test");
const pg = require("pg");

test("values that are sent as text get the type of their place", async () => {
  const client = new pg.Client();
  await client.connect();
  try {
    const times = [0, 1, 2].map((second) => new Date(Date.UTC(2024, 0, 1, 0, 0, second, 500)));
    const text = "INSERT INTO meters (tbname, ts, voltage, load, ok, note, raw) VALUES ($1, $2, $3, $4, $5, $6, $7)";
    for (const [index, time] of times.entries()) {
      const values = ["d1", time, index, NaN, true, "it's", Buffer.from([0, 255])];
      const result = await client.query({ name: "insert", text, values });
      assert.deepEqual([result.command, result.rowCount], ["INSERT", 1]);
    }
    const { rows } = await client.query(
      "SELECT ts, load, ok, note, raw FROM meters WHERE ts >= $1 AND voltage = ANY($2) AND ok = $3 ORDER BY ts LIMIT $4",
      [times[1], [0, 1, 2], true, 1],
    );
    assert.deepEqual(rows, [{ ts: times[1], load: NaN, ok: true, note: "it's", raw: Buffer.from([0, 255]) }]);
    await assert.rejects(client.query("SELECT 1 FROM meters WHERE voltage = $1", ["1 OR true"]), { code: "22P02" });
    assert.equal((await client.query("DELETE FROM meters WHERE ts < $1", [times[2]])).rowCount, 2);
  } finally {
    await client.end();
  }
});
