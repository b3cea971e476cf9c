// Keeps a copy of the site, so that the application starts without a network. Leaves requests to the cluster alone.

import { loadConfig } from "./config.ts";

const CACHE = "site";

/** What this file needs of the events of a service worker. TypeScript cannot load their types beside those of pages. */
interface WorkerEvent extends Event {
  request: Request;
  waitUntil(work: Promise<unknown>): void;
  respondWith(response: Promise<Response>): void;
}

addEventListener("install", (event) => (event as WorkerEvent).waitUntil(cacheSite()));

addEventListener("fetch", (event) => {
  const { request } = event as WorkerEvent;
  if (new URL(request.url).origin === location.origin) (event as WorkerEvent).respondWith(fetchOrCached(request));
});

async function cacheSite(): Promise<void> {
  await (await caches.open(CACHE)).addAll((await loadConfig()).files);
}

async function fetchOrCached(request: Request): Promise<Response> {
  const cache = await caches.open(CACHE);
  try {
    const response = await fetch(request);
    if (response.ok) await cache.put(request, response.clone());
    return response;
  } catch {
    return (await cache.match(request)) ?? Response.error();
  }
}
