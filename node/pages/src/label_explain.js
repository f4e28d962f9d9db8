"use strict";
// Draws an explanation with the elements of explanation/figures.rs. Whatever the node says is set as text.
function drawExplanation(found, picture) {
  const BARS_MAX = 7;
  const made = (name, className, text) => {
    const element = document.createElement(name);
    element.className = className || "";
    element.textContent = text || "";
    return element;
  };
  const drawn = (name, attributes) => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", name);
    Object.entries(attributes).forEach(([key, value]) => element.setAttribute(key, value));
    return element;
  };
  const percent = (share) => (100 * share).toFixed(1) + "%";
  const points = (share) => Math.abs(100 * share).toFixed(1);
  const amount = (added) => (points(added) === "0.0" ? "" : added > 0 ? "+" : "−") + points(added);
  const told = (part) => amount(part.added) + " ± " + points(part.error);
  const tint = (part) => (part.shade === 0 ? "" : (part.shade > 0 ? " for-" : " against-") + Math.abs(part.shade));

  function bars() {
    const parts = [...found.parts].sort((a, b) => Math.abs(b.added) - Math.abs(a.added)).slice(0, BARS_MAX);
    const low = Math.min(0, ...parts.map((part) => part.added - part.error));
    const span = Math.max(0, ...parts.map((part) => part.added + part.error)) - low || 1;
    const at = (value) => percent((value - low) / span);
    const table = made("table", "amounts");
    for (const part of parts) {
      const chart = drawn("svg", { width: "100%", height: 20, "aria-hidden": true });
      const side = part.added < 0 ? "against" : "for";
      chart.append(
        drawn("rect", { class: side, x: at(Math.min(part.added, 0)), width: percent(Math.abs(part.added) / span), y: 3, height: 14 }),
        drawn("line", { class: "axis", x1: at(0), x2: at(0), y1: -4, y2: 24 }),
        drawn("line", { class: "whisker", x1: at(part.added - part.error), x2: at(part.added + part.error), y1: 10, y2: 10 }));
      const [row, name, cell] = [made("tr"), made("th"), made("td", "chart")];
      name.append(made("bdi", "", part.holds === undefined ? part.name : part.name + " = " + part.holds));
      cell.append(chart);
      row.append(name, cell, made("td", "number", amount(part.added)), made("td", "key", "± " + points(part.error)));
      table.append(row);
    }
    return table;
  }

  function words() {
    const all = made("div", "words");
    let text = null;
    found.parts.forEach((part, at) => {
      if (at === 0 || part.column !== found.parts[at - 1].column) {
        text = made("p");
        text.dir = "auto";
        all.append(...(part.column ? [made("p", "key", part.column)] : []), text);
      }
      const word = made("span", "word" + tint(part), part.name);
      word.title = told(part);
      text.append(word, part.after || "");
    });
    return all;
  }

  function map({ across, down, width, height }) {
    const canvas = made("canvas");
    [canvas.width, canvas.height] = [width, height];
    if (picture && picture.width === width && picture.height === height) { canvas.getContext("2d").drawImage(picture, 0, 0); }
    const regions = drawn("svg", { width: "100%", height: "100%", role: "img", "aria-label": "Image regions" });
    const edge = (at, of, all) => Math.floor((at * all) / of) / all;
    found.parts.forEach((part, at) => {
      const [left, right] = [0, 1].map((next) => edge((at % across) + next, across, width));
      const [top, bottom] = [0, 1].map((next) => edge(Math.floor(at / across) + next, down, height));
      const region = drawn("rect", { class: "region" + tint(part), x: percent(left), y: percent(top), width: percent(right - left), height: percent(bottom - top) });
      const [title, sign] = [drawn("title", {}), drawn("text", { x: percent((left + right) / 2), y: percent((top + bottom) / 2) })];
      title.textContent = part.name + ": " + told(part);
      sign.textContent = part.shade === 0 ? "" : part.shade > 0 ? "+" : "−";
      region.append(title);
      regions.append(region, sign);
    });
    const over = made("div", "over");
    over.append(canvas, regions);
    return over;
  }

  const beside = made("div", "beside");
  beside.append(...(found.map ? [map(found.map)] : found.kind === "columns" ? [] : [words()]), bars());
  const summary = "Contribution of each " + found.kind.slice(0, -1) + " to " + found.quantity + ", in percentage points: from "
    + percent(found.baseline) + " for " + found.baseline_of + " to " + percent(found.value) + ".";
  const method = "Shapley values ± standard error, from " + found.questions + " model calls (not counted as served requests).";
  return [made("p", "note", summary), beside, made("p", "meta", method)];
}
