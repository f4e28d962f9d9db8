// From a picture's file to its pixels, upright and before white, as node/data/images/src/decode.rs has them.
// The browser decodes, without colour profiles. Turning is done here, since browsers heed the tag in some formats only.

const SIDE_MAX = 16384;
const PIXELS_MAX = 64 << 20;
/** Pixels that are read at once: phones limit the size of a canvas. */
const STRIP_PIXELS = 1 << 22;

/** The picture of a file, and a `caveat` where its pixels may not be Fieldmark's. */
export async function decode(file) {
  const { bytes, orientation, caveat } = looked(file.slice());
  const options = { colorSpaceConversion: 'none' };
  const bitmap = await createImageBitmap(new Blob([bytes]), options).catch(() => {
    throw new Error('This file is corrupt or not an image that this browser can read. Use PNG, JPEG, BMP or WebP.');
  });
  try {
    const { width, height } = bitmap;
    if (Math.max(width, height) > SIDE_MAX || width * height > PIXELS_MAX) {
      throw new Error(`This image is ${width} × ${height} pixels; the limit is ${PIXELS_MAX >> 20} megapixels.`);
    }
    return { picture: upright(pixels(bitmap), orientation), caveat };
  } finally {
    bitmap.close();
  }
}

function pixels(bitmap) {
  const { width, height } = bitmap;
  const rows = Math.min(height, Math.ceil(STRIP_PIXELS / width));
  const canvas = Object.assign(document.createElement('canvas'), { width, height: rows });
  const context = canvas.getContext('2d', { willReadFrequently: true });
  const bytes = new Uint8ClampedArray(width * height * 3);
  for (let top = 0, to = 0; top < height; top += rows) {
    context.fillStyle = '#fff';
    context.fillRect(0, 0, width, rows);
    context.drawImage(bitmap, 0, -top);
    const { data } = context.getImageData(0, 0, width, Math.min(rows, height - top));
    for (let at = 0; at < data.length; at += 4) {
      bytes[to++] = data[at];
      bytes[to++] = data[at + 1];
      bytes[to++] = data[at + 2];
    }
  }
  return { width, height, channels: 3, bytes };
}

/** Turned and mirrored as an orientation of Exif says, 1 to 8. */
function upright(picture, orientation) {
  if (!(orientation >= 2 && orientation <= 8)) return picture;
  const isSideways = orientation >= 5;
  const [width, height] = isSideways ? [picture.height, picture.width] : [picture.width, picture.height];
  const [right, down] = [[2, 3, 7, 8].includes(orientation) ? -3 : 3, [3, 4, 6, 7].includes(orientation) ? -3 : 3];
  const start = (right < 0 ? 3 * (picture.width - 1) : 0) + (down < 0 ? 3 * picture.width * (picture.height - 1) : 0);
  const [stepX, stepY] = isSideways ? [down * picture.width, right] : [right, down * picture.width];
  const bytes = new Uint8ClampedArray(picture.bytes.length);
  for (let y = 0, to = 0; y < height; y++) {
    for (let x = 0, from = start + y * stepY; x < width; x++, from += stepX) {
      bytes[to++] = picture.bytes[from];
      bytes[to++] = picture.bytes[from + 1];
      bytes[to++] = picture.bytes[from + 2];
    }
  }
  return { width, height, channels: 3, bytes };
}

const letters = (bytes, at, count) => String.fromCharCode(...bytes.subarray(at, at + count));

/** The file without its orientation, which is returned beside it. */
function looked(bytes) {
  const view = new DataView(bytes.buffer);
  if (letters(bytes, 0, 2) === '\xff\xd8') return jpeg(bytes, view);
  if (letters(bytes, 0, 4) === '\x89PNG') return png(bytes, view);
  if (letters(bytes, 8, 4) === 'WEBP') return webp(bytes, view);
  if (letters(bytes, 0, 2) === 'BM') return { bytes };
  return { bytes, caveat: 'Fieldmark does not support this image format; the pixels are as decoded by this browser.' };
}

function jpeg(bytes, view) {
  const found = { bytes };
  for (let at = 2; at + 10 <= bytes.length && bytes[at] === 0xff && bytes[at + 1] !== 0xda; ) {
    const marker = bytes[at + 1];
    const end = marker === 0xff ? at + 1 : at + 2 + view.getUint16(at + 2);
    if (marker === 0xe1 && letters(bytes, at + 4, 6) === 'Exif\0\0') {
      const orientation = taken(bytes.subarray(at + 10, end));
      found.orientation ??= orientation;
    }
    if (marker >= 0xc0 && marker <= 0xc2 && bytes[at + 9] === 4) {
      found.caveat = 'This image is CMYK, which browsers convert slightly differently from Fieldmark.';
    }
    at = end;
  }
  return found;
}

function png(bytes, view) {
  const found = { bytes };
  if (bytes[24] === 16) found.caveat = 'This image has 16 bits per channel; browser rounding can differ from Fieldmark by 1 of 255 levels.';
  for (let at = 8; at + 12 <= bytes.length && letters(bytes, at + 4, 4) !== 'IDAT'; at += 12 + view.getUint32(at)) {
    if (letters(bytes, at + 4, 4) !== 'eXIf') continue;
    // The chunk has a checksum, so it is left out whole.
    const end = at + 12 + view.getUint32(at);
    found.orientation = taken(bytes.subarray(at + 8, end - 4));
    found.bytes = new Blob([bytes.subarray(0, at), bytes.subarray(end)]);
  }
  return found;
}

function webp(bytes, view) {
  for (let at = 12; at + 8 <= bytes.length; ) {
    const size = view.getUint32(at + 4, true);
    if (letters(bytes, at, 4) === 'EXIF') return { bytes, orientation: taken(bytes.subarray(at + 8, at + 8 + size)) };
    at += 8 + size + (size % 2);
  }
  return { bytes };
}

/** The orientation in a block of Exif, in which it is set to upright. A block that cannot be read says nothing. */
function taken(exif) {
  const view = new DataView(exif.buffer, exif.byteOffset, exif.length);
  const isLittle = letters(exif, 0, 4) === 'II*\0';
  if (exif.length < 8 || !(isLittle || letters(exif, 0, 4) === 'MM\0*')) return 1;
  const directory = view.getUint32(4, isLittle);
  const count = directory + 2 <= exif.length ? view.getUint16(directory, isLittle) : 0;
  for (let at = directory + 2; at < directory + 2 + 12 * count && at + 12 <= exif.length; at += 12) {
    if (view.getUint16(at, isLittle) !== 0x112 || view.getUint16(at + 2, isLittle) !== 3) continue;
    const orientation = view.getUint16(at + 8, isLittle);
    view.setUint16(at + 8, 1, isLittle);
    return orientation;
  }
  return 1;
}
