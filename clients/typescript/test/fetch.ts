// A `fetch` that trusts a test's authority, as a browser does whose user has installed it. It has its own connections.

import { Agent } from "undici";

export function fetchTrusting(ca?: Buffer): typeof fetch {
  const dispatcher = new Agent({ connect: { ca } });
  return (input, init) => fetch(input, { ...init, dispatcher } as RequestInit);
}
