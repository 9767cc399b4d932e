// Uses the server at HOST:PORT through the package `influx`, and prints what it saw as JSON.
const { InfluxDB } = require("influx");

async function main() {
  const client = new InfluxDB(`http://root:taosdata@${process.argv[2]}/node`);
  await client.createDatabase("node");
  await client.writePoints(
    ["a", "b", "a"].map((h, second) => ({
      measurement: "m",
      tags: { h },
      fields: { v: second + 0.5, s: `"${h}"`, ok: second > 0 },
      timestamp: new Date(Date.UTC(2025, 0, 1, 0, 0, second)),
    })),
  );
  const windows = "WHERE time >= '2025-01-01' AND time < '2025-01-01' + 4s GROUP BY time(2s), h";
  const seen = [
    (await client.ping(60_000)).map((host) => host.online),
    (await client.getDatabaseNames()).includes("node"),
    await client.getMeasurements(),
    await client.getSeries(),
    (await client.showRetentionPolicies()).map((policy) => policy.name),
    await client.query("SELECT * FROM m"),
    (await client.query(`SELECT mean(v) FROM m ${windows}`, { precision: "ms" })).groups(),
    await client.query(["SELECT max(v) FROM m", "SELECT count(s) FROM m"]),
    await client.query("SELECT v FROM m WHERE h = $h", { placeholders: { h: "b" } }),
    await client.query("SELECT FROM").catch((error) => error.res.statusCode),
  ];
  await client.dropSeries({ measurement: (m) => m.name("m"), where: (e) => e.tag("h").equals.value("a") });
  seen.push(await client.query("SELECT v FROM m"));
  await client.dropMeasurement("m");
  seen.push(await client.getMeasurements());
  await client.dropDatabase("node");
  console.log(JSON.stringify(seen));
}

main();
