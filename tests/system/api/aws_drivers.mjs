// The same client as aws_drivers.py, with AWS's advanced driver for Node.js. It runs in the folder in which that is installed.

import { readFileSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";

const [engine, host, user, password, authority] = process.argv.slice(2);
const isPostgresql = engine === "aurora-postgresql";
const { AwsPGClient, AwsMySQLClient } = await import(`aws-advanced-nodejs-wrapper/${isPostgresql ? "pg" : "mysql"}`);
const ssl = { ca: readFileSync(authority, "utf8") };
const options = { host, user, password, ssl, plugins: "readWriteSplitting,failover2" };
const client = isPostgresql ? new AwsPGClient({ ...options, database: "postgres" }) : new AwsMySQLClient(options);
await client.connect();
let lastMode = "write";
for await (const line of createInterface({ input: process.stdin })) {
  const [, mode, sql] = /^(\w+) (.*)/.exec(line);
  try {
    if (mode !== lastMode) await client.setReadOnly(mode === "read");
    lastMode = mode;
    const rows = isPostgresql ? (await client.query(sql)).rows : (await client.query({ sql }))[0];
    process.stdout.write(`= ${Object.values(rows[0])[0]}\n`);
  } catch (error) {
    process.stdout.write(`= ${error.constructor.name}\n`);
  }
}
process.exit(0);
