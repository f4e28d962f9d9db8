// The controls of a model's inputs. Each has a `tensor()` that makes its input of what was entered, or throws what is
// wrong with that, and begins with the first record of the model's sample.

import { decode } from './decode.js';
import { prepared } from './picture.js';
import { elements, holds, isReal, values } from './tensors.js';

/** Longest side of a picture's preview, in pixels. */
const PREVIEW_MAX = 720;

/** An element. Children that are strings become text. */
export function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** The control of an input. `changed` is called when it has something new to ask, which needs no button. */
export function control(input, sample, changed) {
  if (input.picture) return photo(input, sample, changed);
  const first = values(sample).slice(0, input.count);
  const shown = input.datatype === 'BYTES' ? first : first.map((number) => written(number, input.datatype));
  const { node, entered } = input.columns.length ? fields(input, shown) : list(input, shown, changed);
  const tensor = () => {
    const record = entered();
    const fixed = input.shape.reduce((all, size) => all * Math.abs(size), 1) / input.repeats;
    const isFree = input.shape.includes(-1);
    if (isFree ? !record.length || record.length % fixed : record.length !== fixed) {
      throw new Error(`${input.name}: expected ${isFree ? 'a multiple of ' : ''}${fixed} values, found ${record.length}.`);
    }
    const shape = input.shape.map((size) => (size < 0 ? record.length / fixed : size));
    const data = elements(input.datatype, Array(input.repeats).fill(record).flat());
    return { name: input.name, datatype: input.datatype, shape, data };
  };
  return { node, tensor };
}

/** A number with as few digits as mean the same. */
export function written(number, datatype) {
  if (datatype !== 'FP32') return String(number);
  const short = [6, 7, 8, 9].map((digits) => Number(number.toPrecision(digits)));
  return String(short.find((candidate) => Math.fround(candidate) === number) ?? number);
}

/** An empty field is a missing value to models that take real numbers. */
function number(text, name, datatype) {
  const isMissing = text === '' || text === 'NaN';
  const found = isMissing ? NaN : Number(text);
  if ((isMissing || !Number.isNaN(found)) && holds(datatype, found)) return found;
  throw new Error(`${name}: '${text.slice(0, 40)}' is not a valid ${isReal(datatype) ? 'number' : 'integer'} (${datatype}).`);
}

function fields(input, shown) {
  const isText = input.datatype === 'BYTES';
  const field = ({ categories }, value) => {
    const choices = input.datatype === 'BOOL' && !categories.length ? ['no', 'yes'] : categories;
    if (choices.length) {
      const options = choices.map((word, at) => element('option', { value: isText ? word : at }, word));
      if (isReal(input.datatype)) options.push(element('option', { value: '' }, 'other or unknown'));
      const select = element('select', {}, ...options);
      select.selectedIndex = Math.max(0, options.findIndex((option) => option.value === value));
      return select;
    }
    if (isText) return input.prose ? element('textarea', { value, rows: 4 }) : element('input', { value, autocapitalize: 'off' });
    return element('input', { type: 'number', step: 'any', value, placeholder: isReal(input.datatype) ? 'not known' : '' });
  };
  // Some browsers send what is typed to a service that checks its spelling.
  const made = input.columns.map((column, at) => Object.assign(field(column, shown[at] ?? ''), { name: column.name, spellcheck: false }));
  const labels = made.map((one) => element('label', { className: input.prose ? 'wide' : '' }, element('span', {}, one.name), one));
  const entered = () => made.map((one) => (isText ? one.value : number(one.value, one.name, input.datatype)));
  return { node: element('div', { className: 'fields' }, ...labels), entered };
}

/** Many numbers without names, with a pad to draw on where they are the pixels of a small square. */
function list(input, shown, changed) {
  const area = element('textarea', { name: input.name, value: shown.join(' '), rows: 4, spellcheck: false, className: 'numbers' });
  const words = () => area.value.split(/[\s,;[\]]+/).filter(Boolean);
  const label = element('label', { className: 'wide' }, element('span', {}, `${input.name}: numbers separated by spaces or commas`), area);
  const parts = input.pad ? [pad(input, area, words, changed), element('details', { className: 'wide' }, element('summary', {}, 'As numbers'), label)] : [label];
  return { node: element('div', { className: 'fields' }, ...parts), entered: () => words().map((word) => number(word, input.name, input.datatype)) };
}

function pad(input, area, words, changed) {
  const { side, paper, ink } = input.pad;
  const canvas = element('canvas', { width: side, height: side, className: 'pad', ariaLabel: 'Drawing pad' });
  const levels = () => {
    const all = words();
    return Array.from({ length: side * side }, (_, at) => (Number(all[at]) - paper) / (ink - paper) || 0);
  };
  const show = () => {
    const image = new ImageData(side, side);
    levels().forEach((level, at) => image.data.set([20, 33, 28, 255 * level], 4 * at));
    canvas.getContext('2d').putImageData(image, 0, 0);
  };
  const isWhole = !isReal(input.datatype) || ink - paper > 8;
  const write = (all) => {
    area.value = all.map((level) => Number((paper + level * (ink - paper)).toFixed(isWhole ? 0 : 2))).join(' ');
    area.dispatchEvent(new Event('input', { bubbles: true }));
  };
  let last = null;
  const draw = (event) => {
    const box = canvas.getBoundingClientRect();
    const here = [((event.clientX - box.x) / box.width) * side, ((event.clientY - box.y) / box.height) * side];
    const from = last ?? here;
    // A pen is about a tenth of the pad wide, and covers its edge's pixels in part.
    const covered = (at) => Math.min(1, 0.5 + side / 14 - distance([(at % side) + 0.5, Math.floor(at / side) + 0.5], from, here));
    write(levels().map((level, at) => Math.max(level, covered(at))));
    last = here;
  };
  canvas.onpointerdown = (event) => {
    canvas.setPointerCapture(event.pointerId);
    draw(event);
  };
  canvas.onpointermove = (event) => last && draw(event);
  canvas.onpointerup = canvas.onpointercancel = () => {
    last = null;
    changed();
  };
  area.oninput = show;
  show();
  const clear = element('button', { type: 'button', className: 'clear', onclick: () => write(levels().fill(0)) }, 'Clear');
  return element('div', { className: 'wide drawing' }, canvas, element('p', {}, 'Use the full height of the pad.', clear));
}

/** From a point to the line between two others. */
function distance([x, y], [fromX, fromY], [toX, toY]) {
  const [alongX, alongY] = [toX - fromX, toY - fromY];
  const part = Math.min(1, Math.max(0, ((x - fromX) * alongX + (y - fromY) * alongY) / (alongX ** 2 + alongY ** 2) || 0));
  return Math.hypot(x - fromX - part * alongX, y - fromY - part * alongY);
}

/** Until a picture is chosen, the input is the sample. */
function photo(input, sample, changed) {
  const preview = element('canvas', { className: 'preview', hidden: true, ariaLabel: 'Selected image' });
  const caveat = element('p', { className: 'caveat' });
  let file = null;
  const picker = (text, name, capture) => {
    const chosen = element('input', { type: 'file', accept: 'image/*', name });
    if (capture) chosen.setAttribute('capture', capture);
    chosen.onchange = () => {
      file = chosen.files[0] ?? file;
      chosen.value = '';
      changed();
    };
    return element('label', { className: 'picker' }, text, chosen);
  };
  const tensor = async () => {
    if (!file) return sample;
    preview.hidden = true;
    caveat.textContent = '';
    const decoded = await decode(new Uint8Array(await file.arrayBuffer()));
    caveat.textContent = decoded.caveat ?? '';
    paint(preview, decoded.picture);
    return prepared(input, decoded.picture);
  };
  const pickers = [picker('Take a photo', 'camera', 'environment'), picker('Choose a file', 'file')];
  return { node: element('div', { className: 'fields' }, ...pickers, preview, caveat), tensor, isSample: () => !file };
}

function paint(canvas, { width, height, bytes }) {
  const step = Math.ceil(Math.max(width, height) / PREVIEW_MAX);
  const image = new ImageData(Math.ceil(width / step), Math.ceil(height / step));
  for (let y = 0, to = 0; y < height; y += step) {
    for (let x = 0; x < width; x += step, to += 4) {
      for (let channel = 0; channel < 3; channel++) image.data[to + channel] = bytes[3 * (y * width + x) + channel];
      image.data[to + 3] = 255;
    }
  }
  Object.assign(canvas, { width: image.width, height: image.height, hidden: false });
  canvas.getContext('2d').putImageData(image, 0, 0);
}
