// The model, loaded into ONNX Runtime, and the check that it answers here as it does in Fieldmark.
// Nothing here needs a document, so that the export can try it in Node.js.

import * as ort from './ort.js';
import { onnxType, returned, stored, values } from './tensors.js';

/** Of the largest output: from here on a difference is told, and from here on the model is not used. */
export const DIFFERENCE_TOLD = 1e-3;
const DIFFERENCE_MAX = 0.1;

/** Loads the model of a model.json. `files` are the bytes of its `runtime`, `model` and `tokenizer`. */
export async function load(description, files) {
  // Threads need headers that not every server sends.
  Object.assign(ort.env.wasm, {
    numThreads: 1,
    wasmBinary: files.runtime,
    wasmPaths: { mjs: new URL('./ort-wasm.js', import.meta.url).href },
  });
  ort.env.logLevel = 'error';
  const session = await ort.InferenceSession.create(files.model, { logSeverityLevel: 3 }).catch((error) => {
    throw new Error(`ONNX Runtime Web cannot load the model: ${error.message ?? 'out of memory'}`);
  });
  const tokenize = description.tokens && (await tokenizing(description.tokens, files.tokenizer));
  const ask = async (inputs) => {
    const { tensors, isCut } = tokenize ? tokenize(inputs.map((input) => input.data[0])) : { tensors: inputs };
    const feed = ({ name, datatype, shape, data }) => [name, new ort.Tensor(onnxType(datatype), data, shape)];
    const results = await session.run(Object.fromEntries(tensors.map(feed)), description.outputs);
    return { outputs: description.outputs.map((name) => returned(name, results[name])), isCut };
  };
  return { ask, ...(await checked(description.sample, ask)) };
}

/** The tokenizer, once it has made Fieldmark's tokens of every text that was tried at the export. */
async function tokenizing(tokens, file) {
  const { tokenizer } = await import('./text.js');
  const tokenize = tokenizer(JSON.parse(new TextDecoder().decode(file)), tokens);
  for (const { texts, tensors } of tokens.checks) {
    const made = tokenize(texts).tensors;
    if (tensors.some((expected, at) => stored(expected).data.join() !== made[at].data.join())) {
      throw new Error(`The text ${JSON.stringify(texts.join(' | ').slice(0, 60))} is tokenized differently here than in Fieldmark.`);
    }
  }
  return tokenize;
}

/** Asks the sample. Returns the time, and the largest difference from Fieldmark's outputs as a part of their largest number. */
async function checked(sample, ask) {
  const started = performance.now();
  const { outputs } = await ask(sample.inputs.map(stored));
  const milliseconds = performance.now() - started;
  let difference = 0;
  for (const expected of sample.outputs.map(stored)) {
    const found = apart(values(expected), values(outputs.find((output) => output.name === expected.name)));
    if (!(found <= DIFFERENCE_MAX)) {
      const cause = 'The model may be non-deterministic or too heavily compressed.';
      throw new Error(`On the sample input, output '${expected.name}' differs from Fieldmark's by ${percent(found)}. ${cause}`);
    }
    difference = Math.max(difference, found);
  }
  return { difference, milliseconds };
}

export const percent = (part) => `${Number((100 * Math.min(part, 1)).toPrecision(2))}%`;

function apart(expected, found) {
  if (expected.length !== found.length) return 1;
  const largest = expected.reduce((most, value) => (Number.isFinite(value) ? Math.max(most, Math.abs(value)) : most), 1e-3);
  const distance = (value, at) => {
    if (value === found[at] || Object.is(value, found[at])) return 0;
    return Number.isFinite(value) && Number.isFinite(found[at]) ? Math.abs(value - found[at]) / largest : 1;
  };
  return expected.reduce((most, value, at) => Math.max(most, distance(value, at)), 0);
}
