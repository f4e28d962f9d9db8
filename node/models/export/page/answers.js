// From a model's outputs to its answer about the first record, as node/eval/prediction reads them.

import { values } from './tensors.js';

/** How far from 1 the sum of scores may be that are probabilities. */
const SUM_TOLERANCE = 1e-3;
/** The probability from which on a label holds that excludes no other. */
const HOLDS = 0.5;

/** One of { label, classes }, { labels, classes }, { value } and { outputs }; classes are [label, probability]. */
export function answer(reading, outputs) {
  const of = (name) => values(outputs.find((output) => output.name === name));
  switch (reading.kind) {
    case 'classes':
      return classified(reading, of);
    case 'labels': {
      const numbers = of(reading.output);
      const probability = (at) => (reading.logits ? 1 / (1 + Math.exp(-numbers[at])) : numbers[at]);
      const classes = reading.labels.map((label, at) => [label, probability(at)]);
      return { labels: classes.filter(([, found]) => found >= HOLDS).map(([label]) => label), classes };
    }
    case 'number':
      return { value: of(reading.output)[0] };
    default:
      return { outputs };
  }
}

function classified({ labels, scores, name, threshold }, of) {
  const found = scores ? probabilities(of(scores.output).slice(0, scores.width), scores.role) : [];
  const isBroken = found.some(Number.isNaN);
  let at = isBroken ? -1 : found.reduce((best, next, place) => (next > found[best] ? place : best), 0);
  if (threshold && !isBroken) {
    const others = found.map((probability, place) => (place === threshold.class ? -1 : probability));
    at = found[threshold.class] >= threshold.cutoff ? threshold.class : others.indexOf(Math.max(...others));
  } else if (name && !threshold) {
    const [named] = of(name.output);
    at = name.by_label || typeof named === 'string' ? labels.indexOf(String(named)) : named;
  }
  const shown = isBroken || scores?.role === 'decision-values' ? [] : found;
  return { label: labels[at] ?? null, classes: shown.map((probability, place) => [labels[place], probability]) };
}

/** One number alone is about the second of two classes. */
function probabilities(row, role) {
  const sum = (numbers) => numbers.reduce((all, number) => all + number, 0);
  const areProbabilities = role ? role === 'probabilities' : row.every((score) => score >= 0) && Math.abs(sum(row) - 1) < SUM_TOLERANCE;
  const both = row.length === 1 ? [areProbabilities ? 1 - row[0] : 0, row[0]] : row;
  const logits = areProbabilities ? both.map((score) => Math.log(Math.max(score, 0))) : both;
  const most = logits.reduce((one, other) => Math.max(one, other));
  const weights = logits.map((logit) => (logit === most ? 1 : Math.exp(logit - most)));
  const total = sum(weights);
  return weights.map((weight) => weight / total);
}
