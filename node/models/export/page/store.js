// Fetches the page's files and keeps them for visits without a network.
//
// Every path but that of index.html has the hash of its content in it, so what is kept never gets old. index.html is kept
// last, and only then is an earlier export dropped: a visit that is cut short leaves the earlier one whole.

const ROOT = new URL('..', import.meta.url);
const SCRIPTS = new URL('.', import.meta.url);
/** Browsers offer both on https and localhost only. */
const canKeep = 'serviceWorker' in navigator && 'caches' in globalThis;
const opened = canKeep ? caches.open(`fieldmark ${ROOT}`).catch(() => null) : Promise.resolve(null);

export async function description() {
  const address = new URL('model.json', SCRIPTS);
  return ((await (await opened)?.match(address)) ?? (await fetched(address))).json();
}

/** The bytes of a large file. `progress` hears of each piece that arrives. */
export async function large({ path, size }, progress) {
  const address = new URL(path, ROOT);
  const cache = await opened;
  const kept = await cache?.match(address);
  const reader = (kept ?? (await fetched(address, { cache: cache ? 'no-store' : 'default' }))).body.getReader();
  const bytes = new Uint8Array(size);
  let length = 0;
  for (let piece = await reader.read(); !piece.done && length <= size; piece = await reader.read()) {
    if (length + piece.value.length <= size) bytes.set(piece.value, length);
    length += piece.value.length;
    progress(piece.value.length);
  }
  if (length !== size || !(kept || (await isNamed(bytes, path)))) {
    throw new Error(`${path} is corrupt. Reload the page, or copy the directory to the server again.`);
  }
  // A device without room for it still runs the model; `keep` says so.
  if (!kept) await cache?.put(address, new Response(bytes)).catch(() => {});
  return bytes;
}

/** Whether a path has the hash of these bytes. Where browsers offer no hashes, they keep nothing either. */
async function isNamed(bytes, path) {
  if (!crypto.subtle) return true;
  const start = new Uint8Array(await crypto.subtle.digest('SHA-256', bytes), 0, 6);
  return path.includes(Array.from(start, (byte) => byte.toString(16).padStart(2, '0')).join(''));
}

/** Keeps the rest of the page. Returns why it cannot work without a network, or nothing. */
export async function keep({ files, scripts }) {
  if (!isSecureContext) return 'Offline caching requires HTTPS or localhost.';
  const cache = await opened;
  if (!cache) return 'Offline caching is unavailable in this browser, for example in a private window.';
  const small = [...scripts, 'model.json'].map((name) => new URL(name, SCRIPTS).href);
  const others = Object.values(files).map(({ path }) => new URL(path, ROOT).href);
  const has = async () => (await cache.keys()).map((request) => request.url);
  const before = await has();
  if (!others.every((address) => before.includes(address))) return 'This device does not have enough storage to cache the model.';
  const isThisExport = async (response) => (await response?.clone().text())?.includes(SCRIPTS.href.slice(ROOT.href.length));
  try {
    for (const address of small.filter((address) => !before.includes(address))) await cache.put(address, await fetched(address));
    if (!(await isThisExport(await cache.match(ROOT)))) {
      const page = await fetched(new URL('index.html', ROOT), { cache: 'no-cache' });
      if (!(await isThisExport(page))) return 'The server has a newer version; reload the page.';
      await cache.put(ROOT, new Response(await page.blob(), { headers: { 'Content-Type': 'text/html; charset=utf-8' } }));
    }
    const old = (await has()).filter((address) => ![ROOT.href, ...small, ...others].includes(address));
    await Promise.all(old.map((address) => cache.delete(address)));
    await served();
  } catch (error) {
    return `Caching failed: ${error.message}`;
  }
}

/** Waits until the service worker of this folder is there, and not that of a folder above. */
async function served() {
  const known = await navigator.serviceWorker.getRegistration(ROOT);
  const own = known?.scope === ROOT.href ? known : await navigator.serviceWorker.register(new URL('worker.js', ROOT));
  const worker = own.active ?? own.waiting ?? own.installing;
  while (worker.state !== 'activated') {
    if (worker.state === 'redundant') throw new Error('the service worker did not start.');
    await new Promise((changed) => worker.addEventListener('statechange', changed, { once: true }));
  }
}

async function fetched(address, options) {
  const response = await fetch(address, options).catch(() => null);
  if (!response?.ok) throw new Error(`Cannot fetch ${address} (${response?.status ?? 'no network'}).`);
  return response;
}
