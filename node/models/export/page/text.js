// From a text, or two, to the tensors that a graph takes, as node/runtime/runners/tokens makes them.
// Words become tokens by the models of @huggingface/tokenizers.

import { BPE, Unigram, WordPiece } from './tokenizers.js';
import { elements } from './tensors.js';
import { SPACE, WORD, all, escaped, normaliser, splitter, utf8 } from './words.js';

const TOKENS_MAX = 512;
const TOKENS_LIMIT = 1 << 16;
const PADDING = ['[PAD]', '<pad>', '<|endoftext|>', '</s>'];

/** A function from one or two texts to the graph's inputs. `file` is a tokenizer.json, `tokens` what model.json says of it. */
export function tokenizer(file, tokens) {
  const model = MODELS[tokens.model](file.model);
  const added = (file.added_tokens ?? []).filter((token) => token.content);
  const ids = encoder(file, added, model);
  const fixed = tokens.inputs.map((input) => input.length ?? Infinity);
  const most = Math.min(tokens.length_max || (file.truncation?.max_length ?? TOKENS_MAX), TOKENS_LIMIT, ...fixed);
  const known = (name) => added.find((token) => token.content === name)?.id ?? model.vocabulary.get(name);
  const padding = file.padding?.pad_id ?? PADDING.map(known).find((id) => id !== undefined) ?? 0;
  return ([first, ...second]) => {
    const whole = [tokens.prefix + first, ...second].map(ids);
    const parts = template(file.post_processor, whole.length === 2);
    const marks = parts.flatMap((part) => part.ids ?? []).length;
    const kept = cut(whole, most - marks, file.truncation ?? {});
    const row = parts.flatMap((part) => (part.ids ?? kept[part.text]).map((id) => [id, part.type]));
    const element = {
      input_ids: (at) => row[at]?.[0] ?? padding,
      attention_mask: (at) => Number(at < row.length),
      token_type_ids: (at) => row[at]?.[1] ?? 0,
      position_ids: (at) => at,
    };
    const tensors = tokens.inputs.map(({ name, datatype, length }) => {
      const numbers = Array.from({ length: length ?? Math.max(row.length, 1) }, (_, at) => element[name](at));
      return { name, datatype, shape: [1, numbers.length], data: elements(datatype, numbers) };
    });
    return { tensors, isCut: kept.flat().length < whole.flat().length };
  };
}

/** Each has its vocabulary, and makes the ids of one word. */
const MODELS = {
  WordLevel(config) {
    const vocabulary = new Map(Object.entries(config.vocab));
    return { vocabulary, ids: (word) => [vocabulary.get(word) ?? vocabulary.get(config.unk_token)] };
  },
  WordPiece(config) {
    const model = new WordPiece(config);
    const vocabulary = model.tokens_to_ids;
    return { vocabulary, ids: (word) => model.encode([word]).map((token) => vocabulary.get(token)) };
  },
  BPE(config) {
    const model = new BPE(config);
    const vocabulary = model.tokens_to_ids;
    // Without a token for it, an unknown character is left out before its neighbours are merged.
    const drops = !config.unk_token && !config.byte_fallback && !config.end_of_word_suffix;
    const known = (word) => (drops ? [...word].filter((letter) => vocabulary.has(letter)).join('') : word);
    const isFused = (token, before) => config.fuse_unk && token === config.unk_token && token === before;
    const tokens = (word) => model.encode([known(word)]).filter((token, at, made) => !isFused(token, made[at - 1]));
    return { vocabulary, ids: (word) => tokens(word).map((token) => vocabulary.get(token)) };
  },
  Unigram(config) {
    const model = new Unigram(config);
    const vocabulary = model.tokens_to_ids;
    const byte = (value) => vocabulary.get(`<0x${value.toString(16).toUpperCase().padStart(2, '0')}>`);
    const unknown = (token) => {
      const bytes = Array.from(utf8(token), byte);
      return config.byte_fallback && !bytes.includes(undefined) ? bytes : [config.unk_id ?? undefined];
    };
    return { vocabulary, ids: (word) => model([word]).flatMap((token) => vocabulary.get(token) ?? unknown(token)) };
  },
};

/** A function from a text to its ids: added tokens are found first, some before the text is normalised and some after. */
function encoder(file, added, model) {
  const [normalise, split] = [normaliser(file.normalizer), splitter(file.pre_tokenizer)];
  const before = finder(added.filter((token) => !token.normalized));
  const after = finder(added.filter((token) => token.normalized).map((token) => ({ ...token, content: normalise(token.content) })));
  return (text) => {
    const parts = before(text).flatMap((part) => (typeof part === 'string' ? after(normalise(part)) : part));
    const ids = parts.flatMap((part, at) => (typeof part === 'string' ? split(part, at === 0).flatMap(model.ids) : part));
    if (ids.includes(undefined)) throw new Error('The model has no token for some of these characters.');
    return ids;
  };
}

/** A function that takes a text apart into the ids of these tokens and the strings between them. */
function finder(tokens) {
  const byContent = new Map(tokens.filter((token) => token.content).map((token) => [token.content, token]));
  const longestFirst = [...byContent.keys()].sort((one, other) => other.length - one.length);
  const pattern = all(longestFirst.map(escaped).join('|') || '(?!)');
  const [wordBefore, wordAfter] = [new RegExp(`[${WORD}]$`, 'u'), new RegExp(`^[${WORD}]`, 'u')];
  const [spaceBefore, spaceAfter] = [new RegExp(`${SPACE}*$`, 'u'), new RegExp(`^${SPACE}*`, 'u')];
  return (text) => {
    const parts = [];
    let end = 0;
    for (const { 0: content, index } of text.matchAll(pattern)) {
      const token = byContent.get(content);
      const rest = text.slice(index + content.length);
      if (token.single_word && (wordBefore.test(text.slice(0, index)) || wordAfter.test(rest))) continue;
      const between = text.slice(end, index);
      parts.push(token.lstrip ? between.replace(spaceBefore, '') : between, token.id);
      end = index + content.length + (token.rstrip ? rest.match(spaceAfter)[0].length : 0);
    }
    return [...parts, text.slice(end)].filter((part) => part !== '');
  };
}

/** What a row is made of: marks with their `ids`, and a `text` by its place, each with its `type`. */
function template(config, isPair) {
  const [mark, text] = [([, id], type) => ({ ids: [id], type }), (at, type) => ({ text: at, type })];
  const { cls, sep } = config ?? {};
  const joined = (single, second) => (isPair ? [...single, ...second] : single);
  switch (config?.type) {
    case 'Sequence':
      return template(config.processors.find((step) => step.type !== 'ByteLevel'), isPair);
    case 'BertProcessing':
      return joined([mark(cls, 0), text(0, 0), mark(sep, 0)], [text(1, 1), mark(sep, 1)]);
    case 'RobertaProcessing':
      return joined([mark(cls, 0), text(0, 0), mark(sep, 0)], [mark(sep, 0), text(1, 0), mark(sep, 0)]);
    case 'TemplateProcessing':
      return (isPair ? config.pair : config.single).map(({ SpecialToken: special, Sequence: sequence }) =>
        special ? { ids: config.special_tokens[special.id].ids, type: special.type_id } : text(Number(sequence.id === 'B'), sequence.type_id),
      );
    default:
      return joined([text(0, 0)], [text(1, 1)]);
  }
}

/** The texts with at most so many tokens together. */
function cut(texts, most, { strategy = 'LongestFirst', direction }) {
  const [first, second = 0] = texts.map((ids) => ids.length);
  if (first + second <= most) return texts;
  // The shorter one keeps up to half, and the longer one has the rest.
  const shorter = Math.min(first, second, Math.floor(most / 2));
  const lengths = {
    LongestFirst: first > second ? [most - shorter, shorter] : [shorter, most - shorter],
    OnlyFirst: [most - second, second],
    OnlySecond: [first, most - first],
  }[strategy];
  if (strategy !== 'LongestFirst' && lengths[Number(strategy === 'OnlySecond')] <= 0) {
    throw new Error('The text is too long for the model.');
  }
  return texts.map((ids, at) => (direction === 'Left' ? ids.slice(ids.length - lengths[at]) : ids.slice(0, lengths[at])));
}
