(() => {
  const main = document.querySelector("main[data-live]");
  if (!main || !window.EventSource) return;
  let again = false, busy = false;
  const renew = async () => {
    if (busy) { again = true; return; }
    busy = true;
    try {
      const answer = await fetch(location.href, { cache: "no-store" });
      if (answer.ok) {
        const page = new DOMParser().parseFromString(await answer.text(), "text/html");
        const news = page.querySelector("main");
        // Sections that the reader opened or closed stay that way.
        const key = (details, at) => `${at} ${details.querySelector("summary")?.textContent}`;
        const open = new Map([...main.querySelectorAll("details")].map((details, at) => [key(details, at), details.open]));
        news?.querySelectorAll("details").forEach((details, at) => { details.open = open.get(key(details, at)) ?? details.open; });
        if (news) main.replaceChildren(...news.childNodes);
        document.title = page.title;
      }
    } catch { /* The node is away; the page is renewed when it is watched again. */ }
    busy = false;
    if (again) { again = false; renew(); }
  };
  const SHORTEST = 1000, LONGEST = 60000;
  let missed = false, wait = SHORTEST;
  const watch = () => {
    const source = new EventSource(main.dataset.live);
    source.addEventListener("open", () => {
      main.dataset.connected = "yes";
      if (missed) renew();
      missed = false;
      wait = SHORTEST;
    });
    source.addEventListener("changed", renew);
    source.addEventListener("error", () => {
      missed = true;
      // A source connects again by itself, but not after an answer such as a proxy's 502.
      if (source.readyState !== EventSource.CLOSED) return;
      setTimeout(watch, wait);
      wait = Math.min(2 * wait, LONGEST);
    });
  };
  watch();
})();
