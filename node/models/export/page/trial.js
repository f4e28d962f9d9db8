// Run by the export in Node.js: loads the model as the page does, and prints how its check went. No part of the page.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [site, scripts] = process.argv.slice(2);
const description = JSON.parse(readFileSync(join(site, scripts, 'model.json'), 'utf8'));
try {
  const { load } = await import(pathToFileURL(join(site, scripts, 'engine.js')));
  const files = Object.entries(description.files).map(([role, { path }]) => [role, readFileSync(join(site, path))]);
  const { difference, milliseconds } = await load(description, Object.fromEntries(files));
  console.log(JSON.stringify({ difference, milliseconds }));
} catch (error) {
  console.log(JSON.stringify({ refused: String(error.message ?? error) }));
}
