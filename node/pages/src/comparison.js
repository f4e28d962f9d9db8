"use strict";
(() => {
  const at = (id) => document.getElementById(id);
  const source = at("records-data");
  if (!source) { return; }
  const AT_ONCE = 25;
  const TRUTHS_MAX = 200;
  const { models, records } = JSON.parse(source.textContent);
  let found = records;
  let first = 0;

  const made = (name, text, className) => {
    const element = document.createElement(name);
    if (text) { element.textContent = text; }
    if (className) { element.className = className; }
    return element;
  };

  // The same elements as the page has without this script.
  function shown([id, text, truth, answers]) {
    const article = made("article", "", "disputed");
    const title = made("h3");
    title.append(made("bdi", id));
    article.append(title);
    if (text) {
      const asked = made("p", text, "asked");
      asked.dir = "auto";
      article.append(asked);
    }
    if (truth) {
      const right = made("p", "Ground truth: ", "truth");
      right.append(made("bdi", truth));
      article.append(right);
    }
    const list = made("ul");
    answers.forEach(([mark, isRight, said], model) => {
      const item = made("li", "", isRight ? "right" : "");
      const name = made("h4");
      name.append(made("span", mark), " ", made("bdi", models[model]));
      const answer = made("p", said);
      answer.dir = "auto";
      item.append(name, answer);
      list.append(item);
    });
    article.append(list);
    return article;
  }

  function show() {
    const last = Math.min(first + AT_ONCE, found.length);
    at("records-place").textContent = found.length
      ? (first + 1).toLocaleString("en") + "–" + last.toLocaleString("en") + " of " + found.length.toLocaleString("en")
      : "No matching records.";
    at("records-list").replaceChildren(...found.slice(first, last).map(shown));
    at("records-before").disabled = first === 0;
    at("records-next").disabled = last === found.length;
  }

  function find() {
    const who = at("records-who").value;
    const truth = at("records-truth").value;
    const words = at("records-words").value.trim().toLowerCase();
    const has = (text) => text !== null && text.toLowerCase().includes(words);
    found = records.filter(([id, text, right, answers]) =>
      (who === "" || !answers[who][1]) && (truth === "" || right === truth)
      && (words === "" || has(id) || has(text) || has(right) || answers.some((answer) => has(answer[2]))));
    first = 0;
    show();
  }

  function turn(by) {
    first += by * AT_ONCE;
    show();
    at("disputed").scrollIntoView();
  }

  const option = (value, text) => {
    const element = made("option", text);
    element.value = value;
    return element;
  };
  at("records-who").append(...models.map((name, model) => option(model, name + " wrong")));
  const truths = [...new Set(records.map((record) => record[2]))].filter((truth) => truth !== null).sort();
  const isClasses = truths.length > 1 && truths.length <= TRUTHS_MAX;
  at("records-truth").hidden = !isClasses;
  if (isClasses) { at("records-truth").append(...truths.map((truth) => option(truth, truth))); }

  at("records-search").hidden = false;
  at("records-search").addEventListener("submit", (event) => event.preventDefault());
  ["records-who", "records-truth"].forEach((id) => at(id).addEventListener("change", find));
  let waiting = 0;
  at("records-words").addEventListener("input", () => {
    clearTimeout(waiting);
    waiting = setTimeout(find, 150);
  });
  at("records-before").addEventListener("click", () => turn(-1));
  at("records-next").addEventListener("click", () => turn(1));
  show();
})();
