// Clients of node-postgres, with its defaults and a named statement: `tenants.js URL FIRST COUNT TENANTS`. See `src/bin/drivers.rs`.
const assert = require("assert");
const { setTimeout: sleep } = require("timers/promises");
const { Client } = require("pg");

const [url, ...numbers] = process.argv.slice(2);
const [first, count, tenants] = numbers.map(Number);
const ZONES = ["UTC", "Asia/Tokyo", "America/Lima"];
const ASK = "INSERT INTO said SELECT $1, n FROM own RETURNING concat_ws(' ', tenant, user, current_setting('TimeZone')) answer";
let isOver = false;

async function serve(client) {
  const [connection, tenant] = [new Client(url), client % tenants];
  await connection.connect();
  await connection.query(`SET search_path = t${tenant}; SET ROLE t${tenant}; SET TIME ZONE '${ZONES[tenant % 3]}'`);
  console.log("ready");
  let [done, lost] = [0, 0];
  for (; !isOver; await sleep(1000)) {
    try {
      const { rows } = await connection.query({ name: "own", text: ASK, values: [client] });
      assert.equal(rows[0].answer, `${tenant} t${tenant} ${ZONES[tenant % 3]}`);
      done += 1;
    } catch (error) {
      if (error.code !== "40001") throw error;
      lost += 1;
    }
  }
  console.log(`${client} ${done} ${lost}`);
  await connection.end();
}

process.stdin.on("end", () => (isOver = true)).resume();
for (let client = first; client < first + count; client++) serve(client);
