// Keeps a copy of the page's files, so that it opens without a network. The library keeps the cart.

const CACHE = "shop";
const FILES = ["/", "/app.js", "/style.css", "/settings.json"];

/** What this file needs of a service worker's events. TypeScript cannot load their types beside those of pages. */
interface WorkerEvent extends Event {
  request: Request;
  waitUntil(work: Promise<unknown>): void;
  respondWith(response: Promise<Response>): void;
}

addEventListener("install", (event) => {
  (event as WorkerEvent).waitUntil(caches.open(CACHE).then((cache) => cache.addAll(FILES)));
});

addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL((event as WorkerEvent).request.url);
  if (origin === location.origin && FILES.includes(pathname)) (event as WorkerEvent).respondWith(load(pathname));
});

async function load(path: string): Promise<Response> {
  const cache = await caches.open(CACHE);
  try {
    const response = await fetch(path);
    if (response.ok) await cache.put(path, response.clone());
    return response;
  } catch {
    return (await cache.match(path)) ?? Response.error();
  }
}
