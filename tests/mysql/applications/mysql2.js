// Inserts each line of the input with mysql2 and a prepared statement, and prints `ok` or the error's number.
const { createInterface } = require("node:readline");
const { createConnection } = require("mysql2/promise");

async function main() {
  const login = { port: process.env.MYSQL_TCP_PORT, user: "app", password: process.env.MYSQL_PWD };
  const connection = await createConnection({ host: "127.0.0.1", database: "drivers", ...login });
  for await (const line of createInterface({ input: process.stdin })) {
    const inserted = connection.execute("INSERT mysql2 (text) VALUES (?)", [line]);
    console.log(await inserted.then(() => "ok").catch((error) => String(error.errno)));
  }
  await connection.end();
}

main();
