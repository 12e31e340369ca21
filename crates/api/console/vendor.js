// Copies uPlot's distributed files to assets/vendor. With --check, it only verifies that the copies equal the package's files.

import { copyFileSync, readFileSync } from "node:fs";

const FILES = { "dist/uPlot.iife.min.js": "uplot.js", "dist/uPlot.min.css": "uplot.css", LICENSE: "uplot-license.txt" };

for (const [path, name] of Object.entries(FILES)) {
  const [original, copy] = [`node_modules/uplot/${path}`, `assets/vendor/${name}`];
  if (!process.argv.includes("--check")) {
    copyFileSync(original, copy);
  } else if (!readFileSync(original).equals(readFileSync(copy))) {
    console.error(`${copy} differs from ${original}. Run \`npm run vendor\`.`);
    process.exitCode = 1;
  }
}
