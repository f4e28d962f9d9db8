// The service worker: answers from what the page has kept (store.js). The page itself is asked of the server first, so
// that a new export is seen at the next visit.

const ROOT = registration.scope;
/** How long a slow network is waited for where the page is kept. */
const PATIENCE_MS = 3000;

const kept = (address) => caches.match(address, { cacheName: `fieldmark ${ROOT}` });

addEventListener('install', () => skipWaiting());

addEventListener('fetch', (event) => {
  const { url, destination, mode } = event.request;
  const isPage = mode === 'navigate' && [ROOT, `${ROOT}index.html`].includes(url.split(/[?#]/)[0]);
  if (isPage) event.respondWith(page(event.request));
  // What the page fetches itself, it looks up itself.
  else if (destination && url.startsWith(`${ROOT}page-`)) event.respondWith(kept(url).then((found) => found ?? fetch(event.request)));
});

async function page(request) {
  const [known, asked] = [await kept(ROOT), fetch(request, { cache: 'no-cache' })];
  if (!known) return asked;
  const late = new Promise((resolve) => setTimeout(resolve, PATIENCE_MS));
  const response = await Promise.race([asked.catch(() => null), late]);
  return response && response.status < 500 ? response : known;
}
