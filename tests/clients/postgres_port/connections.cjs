const assert = require("node:assert/strict");
const { test } = require("node:test");
const pg = require("pg");

test("a pool keeps its connection after a query", async () => {
  const pool = new pg.Pool({ max: 1 });
  const pid = async () => (await pool.query("SELECT pg_backend_pid() AS pid")).rows[0].pid;
  assert.equal(await pid(), await pid());
  await pool.end();
});

test("a token serves as the password", async () => {
  const client = new pg.Client();
  await client.connect();
  const { rows } = await client.query({ text: "CREATE TOKEN node FROM USER root", rowMode: "array" });
  const other = new pg.Client({ password: rows[0][0] });
  await other.connect();
  assert.deepEqual((await other.query("SELECT $1::int AS n", [7])).rows, [{ n: 7 }]);
  await Promise.all([client.end(), other.end()]);
});

test("a wrong password is refused", async () => {
  await assert.rejects(new pg.Client({ password: "wrong" }).connect(), { code: "28P01" });
});
