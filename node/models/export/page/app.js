// The page: loads the model, checks it, and shows what it answers.

import { answer } from './answers.js';
import { decode } from './decode.js';
import { DIFFERENCE_TOLD, load, percent } from './engine.js';
import { control, element, written } from './form.js';
import * as store from './store.js';
import { fromBase64, stored, values } from './tensors.js';

/** Classes that are shown, and numbers of an output that is no answer by itself. */
const CLASSES_MAX = 5;
const NUMBERS_MAX = 32;

const byId = (id) => document.getElementById(id);
const note = (text, className = '') => byId('notes').append(element('li', { className }, text));
/** Lets the browser draw before work that holds it up. */
const drawn = () => new Promise((done) => setTimeout(done, 30));

export async function start() {
  const description = await store.description();
  const model = await loaded(description);
  const unkept = await store.keep(description);
  // From here on the page may not even reach its own server.
  document.head.append(element('meta', { httpEquiv: 'Content-Security-Policy', content: "connect-src 'none'" }));
  note('Your input stays on this device.');
  note(unkept ? `This page is not available offline. ${unkept}` : 'Cached on this device: works offline.', unkept && 'caveat');
  if (model.difference < DIFFERENCE_TOLD) note('Verified: the output for the sample input matches Fieldmark.');
  else note(`Outputs for the sample input differ from Fieldmark's by up to ${percent(model.difference)}; compressed models round differently in browsers.`, 'caveat');
  if (description.photo) await checkDecoder(description.photo);
  offer(description, model);
  document.body.dataset.state = 'ready';
}

async function loaded({ files, ...description }) {
  const progress = Object.assign(byId('progress'), { value: 0, max: Object.values(files).reduce((all, file) => all + file.size, 0) });
  byId('status').textContent = `Loading the model, ${Math.ceil(progress.max / 2 ** 20)} MiB…`;
  const bytes = {};
  for (const [role, file] of Object.entries(files)) bytes[role] = await store.large(file, (count) => (progress.value += count));
  byId('status').textContent = 'Starting the model…';
  progress.removeAttribute('value');
  await drawn();
  return load(description, bytes);
}

/** Browsers have decoders of their own, and some add noise to what a page reads of a picture. */
async function checkDecoder({ file, pixels }) {
  const [{ picture }, expected] = [await decode(fromBase64(file)), fromBase64(pixels)];
  const levels = expected.reduce((most, value, at) => Math.max(most, Math.abs(value - picture.bytes[at])), 0);
  if (levels > 0) note(`Decoded photos differ from Fieldmark's by up to ${levels} of 255 levels here, which can change a prediction.`, 'caveat');
}

function offer(description, model) {
  const [form, button] = [byId('question'), byId('ask')];
  const controls = description.inputs.map((input, at) => control(input, stored(description.sample.inputs[at]), () => form.requestSubmit()));
  const rename = () => (button.textContent = controls.every((one) => one.isSample?.()) ? 'Run on the sample input' : 'Run');
  byId('inputs').append(...controls.map((one) => one.node));
  rename();
  form.oninput = () => (byId('answer').className = 'stale');
  // One question at a time: a session of ONNX Runtime runs no two.
  let asked = Promise.resolve();
  let open = 0;
  form.onsubmit = (event) => {
    event.preventDefault();
    byId('answer').ariaBusy = button.disabled = ++open > 0;
    asked = asked.then(async () => {
      await drawn();
      byId('answer').className = '';
      const parts = await ask(description, model, controls).catch((error) => [element('p', { className: 'error' }, error.message ?? String(error))]);
      byId('answer').replaceChildren(...parts);
      byId('answer').ariaBusy = button.disabled = --open > 0;
      rename();
      if (event.submitter || description.photo) byId('answer').scrollIntoView({ block: 'nearest', behavior: 'smooth' });
    });
  };
}

async function ask(description, model, controls) {
  const started = performance.now();
  const { outputs, isCut } = await model.ask(await Promise.all(controls.map(async (one) => one.tensor())));
  const took = element('p', { className: 'took' }, `Inference took ${Math.ceil(performance.now() - started)} ms.`);
  if (isCut) took.append(' The text was truncated to the maximum input length.');
  return [...shown(answer(description.answer, outputs)), took];
}

function shown({ label, labels, classes, value, outputs }) {
  if (outputs) return outputs.map(numbers);
  const verdict = (text) => element('p', { id: 'verdict' }, text);
  if (!classes) return [verdict(String(Number(value.toPrecision(7))))];
  const likeliest = [...classes].sort((one, other) => other[1] - one[1]).slice(0, Math.max(CLASSES_MAX, labels?.length ?? 0));
  const row = ([name, probability]) =>
    element('li', {}, element('span', {}, name), element('data', { value: probability }, chance(probability)), element('progress', { value: probability || 0, ariaHidden: 'true' }));
  return [verdict(labels ? labels.join(', ') || 'No label predicted' : (label ?? 'No class predicted')), element('ol', {}, ...likeliest.map(row))];
}

/** Never rounded to certainty. */
function chance(probability) {
  if (probability > 0.999 && probability < 1) return '> 99.9%';
  return probability < 0.001 && probability > 0 ? '< 0.1%' : `${(100 * probability).toFixed(1)}%`;
}

function numbers(output) {
  const all = values(output);
  const first = all.slice(0, NUMBERS_MAX).map((one) => (typeof one === 'string' ? one : written(one, output.datatype)));
  const text = first.join('  ') + (all.length > NUMBERS_MAX ? ' …' : '');
  return element('div', {}, element('h2', {}, `${output.name} [${output.shape.join(', ')}]`), element('p', { className: 'numbers' }, text));
}
