// Tensors as the page holds them: { name, datatype, shape, data }, with the datatypes of the Open Inference Protocol.
// `data` is a typed array, or an array of strings. Halves are held as their bits.

const KINDS = {
  BOOL: ['bool', Uint8Array, 0, 1],
  UINT8: ['uint8', Uint8Array, 0, 2 ** 8 - 1],
  UINT16: ['uint16', Uint16Array, 0, 2 ** 16 - 1],
  UINT32: ['uint32', Uint32Array, 0, 2 ** 32 - 1],
  UINT64: ['uint64', BigUint64Array, 0, Number.MAX_SAFE_INTEGER],
  INT8: ['int8', Int8Array, -(2 ** 7), 2 ** 7 - 1],
  INT16: ['int16', Int16Array, -(2 ** 15), 2 ** 15 - 1],
  INT32: ['int32', Int32Array, -(2 ** 31), 2 ** 31 - 1],
  INT64: ['int64', BigInt64Array, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER],
  FP16: ['float16', Uint16Array],
  FP32: ['float32', Float32Array],
  FP64: ['float64', Float64Array],
  BYTES: ['string'],
};

export const isReal = (datatype) => datatype.startsWith('FP');
export const onnxType = (datatype) => KINDS[datatype][0];
export const fromBytes = (datatype, bytes) => new KINDS[datatype][1](bytes.buffer);

export function fromBase64(text) {
  const letters = atob(text);
  const bytes = new Uint8Array(letters.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = letters.charCodeAt(at);
  return bytes;
}

/** A tensor as model.json stores it. */
export function stored({ name, datatype, shape, texts, base64 }) {
  return { name, datatype, shape, data: texts ?? fromBytes(datatype, fromBase64(base64)) };
}

/** A tensor that ONNX Runtime returned. */
export function returned(name, { type, dims, data }) {
  const datatype = Object.keys(KINDS).find((known) => onnxType(known) === type);
  const own = type === 'float16' ? new Uint16Array(data.buffer, data.byteOffset, data.length) : data;
  return { name, datatype, shape: dims, data: own };
}

/** Its elements as plain numbers, or strings. */
export function values({ datatype, data }) {
  if (datatype === 'BYTES') return data;
  return Array.from(data, datatype === 'FP16' ? fromHalf : Number);
}

/** Whether a datatype has this number. Real numbers are rounded to it, whole ones never. */
export function holds(datatype, number) {
  const [, , least, most] = KINDS[datatype];
  if (!isReal(datatype)) return Number.isInteger(number) && number >= least && number <= most;
  return !Number.isFinite(number) || Number.isFinite(values({ datatype, data: elements(datatype, [number]) })[0]);
}

/** The data of a tensor with these numbers, or strings. */
export function elements(datatype, given) {
  if (datatype === 'BYTES') return given;
  const convert = { FP16: toHalf, INT64: BigInt, UINT64: BigInt }[datatype] ?? Number;
  return KINDS[datatype][1].from(given, (number) => convert(number));
}

/** To the nearest whole number, and halves to the even one. */
export function roundEven(number) {
  const rounded = Math.round(number);
  return rounded - number === 0.5 && rounded % 2 !== 0 ? rounded - 1 : rounded;
}

function fromHalf(bits) {
  const [sign, exponent, fraction] = [bits >> 15 ? -1 : 1, (bits >> 10) & 31, bits & 1023];
  if (exponent === 31) return fraction ? NaN : sign * Infinity;
  return sign * (exponent ? 1024 + fraction : 2 * fraction) * 2 ** (exponent - 25);
}

function toHalf(number) {
  if (Number.isNaN(number)) return 0x7e00;
  const size = Math.abs(number);
  let exponent = -14;
  while (exponent < 16 && size >= 2 ** (exponent + 1)) exponent++;
  // A fraction that is rounded up to 2 carries into the exponent.
  const bits = Math.min(0x7c00, (exponent + 14) * 1024 + roundEven(size * 2 ** (10 - exponent)));
  return number < 0 || Object.is(number, -0) ? bits | 0x8000 : bits;
}
