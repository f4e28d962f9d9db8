// Normalisers and pre-tokenisers of a tokenizer.json, as the Rust crate `tokenizers` has them, which Fieldmark runs.
// Those of @huggingface/tokenizers differ from it on ordinary texts: its \w is ASCII, it writes a final sigma, and it
// takes NFKC for SentencePiece's table. Its translation of patterns is used. src/tokens.rs lists what is here.

import { SplitPreTokenizer } from './tokenizers.js';
import { fromBase64 } from './tensors.js';
import { ASSIGNED, CONTROL, MARK, NONSPACING, PUNCTUATION } from './unicode.js';

export const SPACE = '\\p{White_Space}';
export const WORD = '\\p{Alphabetic}\\p{M}\\p{Nd}\\p{Pc}\\p{Join_Control}';
export const all = (source) => new RegExp(source, 'gu');
export const escaped = (text) => text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
export const utf8 = (text) => new TextEncoder().encode(text);

const SPACES = all(SPACE);
const SIGNS = all(`[!-/:-@\\[-\`{-~${PUNCTUATION}]`);
const KNOWN = all(`[${ASSIGNED}]+`);
const CHINESE = /[\u4e00-\u9fff\u3400-\u4dbf\u{20000}-\u{2a6df}\u{2a700}-\u{2b81f}\u{2b920}-\u{2ceaf}\uf900-\ufaff\u{2f800}-\u{2fa1f}]/gu;
const GPT2 = all(`'s|'t|'re|'ve|'m|'ll|'d| ?\\p{L}+| ?\\p{N}+| ?[^${SPACE}\\p{L}\\p{N}]+|${SPACE}+(?![^${SPACE}])|${SPACE}+`);
/** The printable character that stands for each byte. */
const BYTES = Array.from({ length: 256 }, (_, byte) =>
  String.fromCharCode(byte <= 32 ? 256 + byte : byte >= 127 && byte <= 160 ? 162 + byte : byte === 173 ? 323 : byte),
);

const translated = (pattern) => new SplitPreTokenizer({ pattern }).pattern;
const chained = (steps) => (text) => steps.reduce((made, step) => (step ? step(made) : made), text);
const replaced = (pattern, by) => (text) => text.replace(pattern, by);
/** Characters that the crate's tables do not know stay as they are. */
const normalised = (form) => replaced(KNOWN, (run) => run.normalize(form));
/** Letter by letter, whatever stands beside it. */
const lowercase = (text) => Array.from(text, (letter) => letter.toLowerCase()).join('');

const NORMALISERS = {
  Sequence: ({ normalizers }) => chained(normalizers.map(normaliser)),
  BertNormalizer: (config) =>
    chained([
      config.clean_text && replaced(all(`(?![\\t\\n\\r])[\\ufffd${CONTROL}]`), ''),
      config.clean_text && replaced(SPACES, ' '),
      config.handle_chinese_chars && replaced(CHINESE, ' $& '),
      (config.strip_accents ?? config.lowercase) && chained([normalised('NFD'), replaced(all(`[${NONSPACING}]`), '')]),
      config.lowercase && lowercase,
    ]),
  Lowercase: () => lowercase,
  NFC: () => normalised('NFC'),
  NFD: () => normalised('NFD'),
  NFKC: () => normalised('NFKC'),
  NFKD: () => normalised('NFKD'),
  StripAccents: () => replaced(all(`[${MARK}]`), ''),
  Strip: (config) =>
    chained([config.strip_left && replaced(all(`^${SPACE}+`), ''), config.strip_right && replaced(all(`${SPACE}+$`), '')]),
  Replace: ({ pattern, content }) => replaced(translated(pattern), () => content),
  Prepend: ({ prepend }) => (text) => text && prepend + text,
  Precompiled: (config) => precompiled(fromBase64(config.precompiled_charsmap)),
};

/** Each takes a text and whether it begins the whole, and returns its parts. */
const SPLITTERS = {
  Sequence: ({ pretokenizers }) => {
    const steps = pretokenizers.map(splitter);
    return (text) => steps.reduce((parts, step) => parts.flatMap((part) => step(part)), [text]);
  },
  BertPreTokenizer: () => (text) => split(text, SPACES, 'Removed').flatMap((word) => split(word, SIGNS, 'Isolated')),
  Whitespace: () => splitting(all(`[${WORD}]+|[^${WORD}${SPACE}]+`), 'Removed', true),
  WhitespaceSplit: () => splitting(SPACES, 'Removed'),
  CharDelimiterSplit: ({ delimiter }) => splitting(all(escaped(delimiter)), 'Removed'),
  Punctuation: ({ behavior }) => splitting(SIGNS, behavior ?? 'Isolated'),
  Digits: (config) => splitting(/\p{N}/gu, config.individual_digits ? 'Isolated' : 'Contiguous'),
  Split: ({ pattern, behavior, invert }) => splitting(translated(pattern), behavior, invert),
  ByteLevel: (config) => (text) => {
    const whole = config.add_prefix_space && !text.startsWith(' ') ? ` ${text}` : text;
    const parts = (config.use_regex ?? true) ? split(whole, GPT2, 'Isolated') : [whole];
    return parts.map((part) => Array.from(utf8(part), (byte) => BYTES[byte]).join(''));
  },
  Metaspace: ({ replacement, prepend_scheme: scheme = 'always', split: splits }) => (text, isFirst) => {
    const marked = text.replaceAll(' ', () => replacement);
    const isPrepended = (scheme === 'always' || (scheme === 'first' && isFirst)) && !marked.startsWith(replacement);
    const whole = isPrepended ? replacement + marked : marked;
    return (splits ?? true) ? split(whole, all(escaped(replacement)), 'MergedWithNext') : [whole];
  },
};

export const normaliser = (config) => (config ? NORMALISERS[config.type](config) : (text) => text);
export const splitter = (config) => (config ? SPLITTERS[config.type](config) : (text) => [text]);

const splitting = (pattern, behaviour, isInverted) => (text) => split(text, pattern, behaviour, isInverted);

/** The parts of a text; `behaviour` says what becomes of those that match. */
function split(text, pattern, behaviour, isInverted = false) {
  const parts = [];
  let end = 0;
  for (const found of text.matchAll(pattern)) {
    if (found.index > end) parts.push([text.slice(end, found.index), isInverted]);
    parts.push([found[0], !isInverted]);
    end = found.index + found[0].length;
  }
  if (end < text.length) parts.push([text.slice(end), isInverted]);
  const made = [];
  parts.forEach(([part, matches], at) => {
    const before = parts[at - 1]?.[1];
    const joins =
      (behaviour === 'Contiguous' && matches === before) ||
      (behaviour === 'MergedWithPrevious' && matches && before === false) ||
      (behaviour === 'MergedWithNext' && !matches && before);
    if (joins) made[made.length - 1] += part;
    else if (!(matches && behaviour === 'Removed')) made.push(part);
  });
  return made.filter(Boolean);
}

/** SentencePiece's table of replacements: its length, a double-array trie over bytes, and the texts that it leads to. */
function precompiled(table) {
  const length = new DataView(table.buffer).getUint32(0, true);
  const [units, texts] = [new Uint32Array(table.buffer, 4, length / 4), table.subarray(4 + length)];
  const offset = (unit) => (unit >>> 10) << ((unit & 512) >>> 6);
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
  const found = (chunk) => {
    let node = offset(units[0]);
    for (const byte of utf8(chunk)) {
      const unit = units[node ^ byte];
      if (byte === 0 || (unit & 0x800000ff) !== byte) return null;
      node ^= byte ^ offset(unit);
      if (unit & 256) {
        const start = units[node] & 0x7fffffff;
        return decoder.decode(texts.subarray(start, texts.indexOf(0, start)));
      }
    }
    return null;
  };
  const grapheme = ({ segment }) =>
    (utf8(segment).length < 6 ? found(segment) : null) ?? Array.from(segment, (letter) => found(letter) ?? letter).join('');
  const segmenter = new Intl.Segmenter('en');
  return (text) => Array.from(segmenter.segment(text), grapheme).join('');
}
