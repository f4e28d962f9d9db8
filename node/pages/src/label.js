"use strict";
(() => {
  const at = (id) => document.getElementById(id);
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  if (given) {
    sessionStorage.setItem("fieldmark-token", given);
    history.replaceState(null, "", location.pathname);
  }
  const token = sessionStorage.getItem("fieldmark-token");
  let waiting = [];
  let skipped = new Set();
  let shown = null;
  // The prediction whose explanation is shown or under way, and what stops that.
  let explained = { id: null, stop: new AbortController() };

  // What can be told of free text.
  const typed = () => at("correction").value.trim();
  const VERDICTS = [
    ["Correct", () => ({ right: true })],
    ["Wrong", () => (typed() ? { truth: typed() } : { right: false })],
  ];
  const SAVE = [["Save", () => (at("value").reportValidity() ? { truth: at("value").value } : null)]];

  const say = (text) => { at("message").textContent = text; };
  const order = () => (at("order-uncertain").checked ? "uncertain" : "field");

  async function ask(path, options) {
    const headers = { Authorization: "Bearer " + token, "Content-Type": "application/json" };
    const answer = await fetch("/api/v1/" + path, { headers, ...options });
    const body = await answer.json();
    if (!answer.ok) { throw new Error(body.error ? body.error.message : "the node returned HTTP " + answer.status); }
    return body;
  }

  // The numbers of an input, if it is one row of them.
  function numbers(input) {
    const first = input && typeof input === "object" ? Object.values(input)[0] : null;
    const flat = Array.isArray(first) ? first.flat(Infinity) : [];
    return flat.length > 0 && flat.every((n) => typeof n === "number") ? flat : null;
  }

  function column([name, value]) {
    const [line, head, cell] = ["tr", "th", "td"].map((tag) => document.createElement(tag));
    head.scope = "row";
    head.textContent = name;
    cell.textContent = value === "" ? "(missing)" : value;
    line.append(head, cell);
    return line;
  }

  function draw({ input, columns = [] }) {
    at("columns").replaceChildren(...columns.map(column));
    const values = numbers(input);
    const side = values ? Math.sqrt(values.length) : 0;
    // Columns are pixels only if their names differ in nothing but numbers.
    const stems = new Set(columns.map(([name]) => name.replace(/[0-9]+/g, "")));
    const square = Number.isInteger(side) && side >= (columns.length ? 8 : 4) && stems.size <= 1;
    at("table-row").hidden = columns.length === 0;
    at("picture").hidden = !square;
    at("input").hidden = square || columns.length > 0;
    const first = input === null ? null : Object.values(input)[0];
    const text = typeof first === "string" ? first : JSON.stringify(input);
    at("input").textContent = input === null ? "(the input is not stored, or is too large to show)" : text;
    if (!square) { return; }
    const canvas = at("picture");
    canvas.width = side;
    canvas.height = side;
    const top = values.reduce((most, n) => Math.max(most, n), 1e-9);
    const context = canvas.getContext("2d");
    const image = context.createImageData(side, side);
    values.forEach((n, i) => {
      const shade = Math.round(255 * Math.min(Math.max(n / top, 0), 1));
      image.data.set([shade, shade, shade, 255], 4 * i);
    });
    context.putImageData(image, 0, 0);
  }

  // Asked for only while it is unfolded, and never waited for: the next prediction stops it.
  async function explain() {
    const id = at("because").open && !at("because").hidden && !at("card").hidden ? shown : null;
    if (id === explained.id) { return; }
    explained.stop.abort();
    explained = { id, stop: new AbortController() };
    if (id === null) { return; }
    const { signal } = explained.stop;
    at("explanation").textContent = "Running the model on perturbed versions of this input …";
    try {
      const found = await ask("served/" + id + "/explanation", { signal });
      if (!signal.aborted) { at("explanation").replaceChildren(...drawExplanation(found, at("picture").hidden ? null : at("picture"))); }
    } catch (error) {
      if (!signal.aborted) { at("explanation").textContent = "Cannot explain this prediction: " + error.message; }
    }
  }

  function show() {
    const next = waiting.find((kept) => !skipped.has(kept.request_id));
    at("card").hidden = !next;
    if (!next) {
      explain();
      say(waiting.length ? "Only skipped predictions are left." : "No predictions to label.");
      return;
    }
    say("");
    at("why").textContent = order() === "uncertain"
      ? "Local only: this label is never reported."
      : next.counted ? "Counts towards the field score." : "Not sampled, so it does not count towards the field score.";
    at("request").textContent = next.name + ", request " + (next.id ?? next.request_id) + (next.row === undefined ? "" : ", row " + next.row);
    const isNumeric = next.output === "value";
    const isFree = next.labels.length === 0 && !isNumeric;
    const isStructured = next.output === "structured";
    at("marks-only").hidden = !isStructured;
    at("typed").hidden = at("because").hidden = isStructured;
    at("numeric").hidden = !isNumeric;
    at("said").hidden = isFree;
    at("written").hidden = !isFree;
    at(isFree ? "text" : "answer").textContent = next.answer;
    at("certainty").textContent = next.probabilities.length === 0 ? ""
      : " with confidence " + (100 * Math.max(...next.probabilities)).toFixed(1) + "%";
    if (shown !== next.request_id) { at("correction").value = ""; at("value").value = ""; }
    shown = next.request_id;
    draw(next);
    explain();
    const choices = isNumeric ? SAVE : isFree ? VERDICTS : next.labels.map((label) => [label, () => ({ truth: label })]);
    at("labels").replaceChildren(...choices.map(([label, told], index) => {
      const button = document.createElement("button");
      button.type = "button";
      button.textContent = label;
      button.dataset.label = label;
      if (index < 10) { button.accessKey = String(index); }
      button.addEventListener("click", () => tell(next, told()));
      return button;
    }));
  }

  function tally(tallies) {
    const row = (cell, texts) => {
      const line = document.createElement("tr");
      line.append(...texts.map((text) => { const c = document.createElement(cell); c.textContent = text; return c; }));
      return line;
    };
    const table = document.createElement("table");
    table.append(row("th", ["Model", "served", "counted", "labelled", "unlabelled"]));
    tallies.forEach((t) => table.append(row("td", [t.name, t.served, t.counted, t.labelled, t.unlabelled])));
    at("tally").replaceChildren(...(tallies.length ? [table] : []));
  }

  async function load() {
    if (!token) { say("Open this page with `fieldmark label`, which passes it your node's API token."); return; }
    try {
      const answer = await ask("served?limit=50&order=" + order());
      waiting = answer.waiting;
      tally(answer.tallies);
      show();
    } catch (error) { say("Request to the node failed: " + error.message); }
  }

  async function tell(kept, told) {
    if (told === null) { return; }
    at("labels").querySelectorAll("button").forEach((button) => { button.disabled = true; });
    try {
      const local = order() === "uncertain";
      await ask("feedback", { method: "POST", body: JSON.stringify({ request_id: kept.request_id, ...told, local }) });
    } catch (error) { show(); say(error.message); return; }
    await load();
  }

  at("because").addEventListener("toggle", explain);
  at("skip").addEventListener("click", () => {
    const next = waiting.find((kept) => !skipped.has(kept.request_id));
    if (next) { skipped.add(next.request_id); }
    show();
  });
  document.querySelectorAll("input[name=order]").forEach((input) =>
    input.addEventListener("change", () => { skipped = new Set(); load(); }));
  document.addEventListener("keydown", (event) => {
    if (event.target === at("correction")) { return; }
    const buttons = at("labels").querySelectorAll("button");
    if (!at("numeric").hidden) {
      if (event.key === "Enter" && event.target === at("value")) { buttons[0].click(); }
      return;
    }
    if (!event.ctrlKey && !event.metaKey && !event.altKey && /^[0-9]$/.test(event.key) && buttons.length <= 10) {
      const button = buttons[Number(event.key)];
      if (button && !button.disabled) { button.click(); }
    }
  });
  load();
})();
