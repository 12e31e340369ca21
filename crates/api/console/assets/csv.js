// Saves a result as CSV (RFC 4180).
//
// Invariant: a spreadsheet takes no value for a formula.

/** @type {(name: string, rows: (string | null)[][]) => void} */
export function downloadCsv(name, rows) {
  const lines = rows.map((row) => `${row.map(field).join(",")}\r\n`);
  const link = document.createElement("a");
  // Without the byte order mark, Excel assumes another encoding.
  link.href = URL.createObjectURL(new Blob(["\ufeff", ...lines], { type: "text/csv" }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}

/** NULL is an empty field, and an empty string a quoted one. @param {string | null} value */
function field(value) {
  if (value === null) return "";
  if (/^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(value)) return value;
  // A spreadsheet that splits at semicolons or tabs ignores the quotes, so a formula could also begin after those.
  const inert = value.replaceAll(/(^|[;\t\r\n])(?=[\s"]*[=+\-@])/g, "$1'");
  return `"${inert.replaceAll('"', '""')}"`;
}
