// From pixels to a model's input, to the last bit as Fieldmark and Pillow do it. This follows
// node/data/images/src/resize.rs and node/eval/prediction/src/picture.rs; a test compares them.
// A picture is { width, height, channels, bytes }, row by row.

import { fromBytes, roundEven } from './tensors.js';

const WEIGHT_BITS = 22;
const HALF = 1 << (WEIGHT_BITS - 1);
/** Most pixels of a resized picture: a strip one pixel high would else grow to gigabytes. */
const PIXELS_MAX = 64 << 20;

const sinc = (x) => (x === 0 ? 1 : Math.sin(x * Math.PI) / (x * Math.PI));

/** How far each filter reaches, and its weight at a distance. */
const FILTERS = {
  box: [0.5, (x) => Number(x > -0.5 && x <= 0.5)],
  bilinear: [1, (x) => Math.max(0, 1 - Math.abs(x))],
  hamming: [1, (x) => (Math.abs(x) >= 1 ? 0 : x === 0 ? 1 : sinc(Math.abs(x)) * (0.54 + 0.46 * Math.cos(x * Math.PI)))],
  bicubic: [2, (x) => cubic(Math.abs(x))],
  lanczos: [3, (x) => (x >= -3 && x < 3 ? sinc(x) * sinc(x / 3) : 0)],
};

/** The tensor of an input for a picture in colour. */
export function prepared(input, picture) {
  const recipe = input.picture;
  let made = recipe.channels === 1 ? grey(picture) : picture;
  made = resized(made, ...resizedTo(recipe, made), recipe.filter);
  if (recipe.crop) made = cropped(made, recipe.crop[1], recipe.crop[0], recipe.crop_rounding);
  made = resized(made, recipe.width ?? made.width, recipe.height ?? made.height, recipe.filter);
  const own = [made.height, made.width];
  const sizes = recipe.sizes.map((size) => (size < 0 ? own.shift() : size));
  const data = scaled(recipe, input.datatype, made);
  return { name: input.name, datatype: input.datatype, shape: recipe.rows ? [recipe.rows, ...sizes] : sizes, data };
}

/** Each value is looked up in its channel's table; a model that always takes several pictures gets this one as often. */
function scaled(recipe, datatype, { width, height, channels, bytes }) {
  const tables = recipe.tables.map((table) => fromBytes(datatype, Uint8Array.from(table)));
  const pixels = width * height;
  const data = new tables[0].constructor(bytes.length * (recipe.rows ?? 1));
  tables.forEach((table, channel) => {
    const source = recipe.swapped ? channels - 1 - channel : channel;
    const [first, step] = recipe.channels_last ? [channel, channels] : [channel * pixels, 1];
    for (let at = 0; at < pixels; at++) data[first + at * step] = table[bytes[at * channels + source]];
  });
  for (let at = bytes.length; at < data.length; at += bytes.length) data.copyWithin(at, 0, bytes.length);
  return data;
}

function resizedTo({ resize, crop, width, height, resize_rounding: rounding }, picture) {
  if (Array.isArray(resize)) return [resize[1], resize[0]];
  if (!resize) return crop ? [picture.width, picture.height] : [width ?? picture.width, height ?? picture.height];
  const longer = (short, long) =>
    rounding === 'down' ? Math.floor((resize * long) / short) : roundEven(long * (resize / short));
  return picture.width <= picture.height
    ? [resize, longer(picture.width, picture.height)]
    : [longer(picture.height, picture.width), resize];
}

function grey(picture) {
  const [from, bytes] = [picture.bytes, new Uint8Array(picture.width * picture.height)];
  for (let at = 0; at < bytes.length; at++) {
    bytes[at] = (from[3 * at] * 19595 + from[3 * at + 1] * 38470 + from[3 * at + 2] * 7471 + 0x8000) >> 16;
  }
  return { ...picture, channels: 1, bytes };
}

/** The middle of a picture, black where it is smaller. */
function cropped(picture, width, height, rounding) {
  const middle = (found, wanted) => {
    const [cut, added] = [Math.max(0, found - wanted), Math.max(0, wanted - found)];
    return rounding === 'down' ? [cut >> 1, (added + 1) >> 1] : [roundEven(cut / 2), added >> 1];
  };
  const { channels } = picture;
  const [[fromX, toX], [fromY, toY]] = [middle(picture.width, width), middle(picture.height, height)];
  const bytes = new Uint8Array(width * height * channels);
  const taken = Math.min(width, picture.width) * channels;
  for (let row = 0; row < Math.min(height, picture.height); row++) {
    const from = ((fromY + row) * picture.width + fromX) * channels;
    bytes.set(picture.bytes.subarray(from, from + taken), ((toY + row) * width + toX) * channels);
  }
  return { width, height, channels, bytes };
}

function resized(picture, width, height, filter) {
  if (width === picture.width && height === picture.height) return picture;
  if (width * height > PIXELS_MAX) throw new Error('The aspect ratio of this image is too extreme for the model.');
  if (filter === 'nearest') return nearest(picture, width, height);
  // The order decides about the last bit.
  const lost = picture.height - height;
  return lost > 0 && lost + 2 * width > 2 * picture.width
    ? wide(high(picture, height, filter), width, filter)
    : high(wide(picture, width, filter), height, filter);
}

function wide(picture, width, filter) {
  if (width === picture.width) return picture;
  const { height, channels, bytes: from } = picture;
  const bytes = new Uint8ClampedArray(width * height * channels);
  const all = windows(picture.width, width, filter);
  for (let row = 0, to = 0; row < height; row++) {
    for (const { first, weights } of all) {
      for (let channel = 0; channel < channels; channel++) {
        let sum = HALF;
        let place = (row * picture.width + first) * channels + channel;
        for (let at = 0; at < weights.length; at++, place += channels) sum = (sum + Math.imul(from[place], weights[at])) | 0;
        bytes[to++] = sum >> WEIGHT_BITS;
      }
    }
  }
  return { ...picture, width, bytes };
}

function high(picture, height, filter) {
  if (height === picture.height) return picture;
  const [from, length] = [picture.bytes, picture.width * picture.channels];
  const [bytes, sums] = [new Uint8ClampedArray(length * height), new Int32Array(length)];
  windows(picture.height, height, filter).forEach(({ first, weights }, row) => {
    sums.fill(HALF);
    weights.forEach((weight, below) => {
      const start = (first + below) * length;
      for (let at = 0; at < length; at++) sums[at] += Math.imul(from[start + at], weight);
    });
    for (let at = 0; at < length; at++) bytes[row * length + at] = sums[at] >> WEIGHT_BITS;
  });
  return { ...picture, height, bytes };
}

/** For each new pixel the first old one that it is made of, and a weight for each. */
function windows(from, to, filter) {
  const [reach, weigh] = FILTERS[filter];
  const scale = from / to;
  const stretch = Math.max(scale, 1);
  return Array.from({ length: to }, (_, at) => {
    const centre = (at + 0.5) * scale;
    const first = Math.trunc(Math.max(centre - reach * stretch + 0.5, 0));
    const last = Math.min(Math.trunc(centre + reach * stretch + 0.5), from);
    const weights = Array.from({ length: last - first }, (_, step) => weigh((first + step - centre + 0.5) / stretch));
    const sum = weights.reduce((all, weight) => all + weight, 0) || 1;
    const fixed = (weight) => (weight / sum) * (1 << WEIGHT_BITS) + (weight / sum < 0 ? -0.5 : 0.5);
    return { first, weights: Int32Array.from(weights, fixed) };
  });
}

function cubic(x) {
  if (x < 1) return (1.5 * x - 2.5) * x * x + 1;
  return x < 2 ? (((x - 5) * x + 8) * x - 4) * -0.5 : 0;
}

function nearest(picture, width, height) {
  const places = (from, to) => {
    // Added up, as Pillow does: a product would round in another way.
    const all = [];
    for (let centre = (from / to) * 0.5; all.length < to; centre += from / to) all.push(Math.min(Math.trunc(centre), from - 1));
    return all;
  };
  const { channels } = picture;
  const [columns, bytes] = [places(picture.width, width), new Uint8Array(width * height * channels)];
  let to = 0;
  for (const row of places(picture.height, height)) {
    for (const column of columns) {
      const from = (row * picture.width + column) * channels;
      for (let channel = 0; channel < channels; channel++) bytes[to++] = picture.bytes[from + channel];
    }
  }
  return { width, height, channels, bytes };
}
