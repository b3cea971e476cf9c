// A web service with three routes that shows where an application calls the session store.
//
// Checks no password: whoever names a user is logged in as that user.

import { createServer, type IncomingMessage, type Server } from "node:http";
import { RejoinError } from "rejoin-client";
import type { SessionStore } from "./store.ts";

/** Add `Secure` when you serve it over HTTPS. */
const COOKIE_ATTRIBUTES = "HttpOnly; SameSite=Strict; Path=/";

interface Reply {
  status: number;
  text: string;
  cookie?: string;
}

export function createSessionServer(store: SessionStore): Server {
  return createServer(async (request, response) => {
    const { status, text, cookie } = await route(store, request).catch(replyToError);
    if (cookie) response.setHeader("set-cookie", `${cookie}; ${COOKIE_ATTRIBUTES}`);
    response.writeHead(status, { "content-type": "text/plain; charset=utf-8" }).end(`${text}\n`);
  });
}

async function route(store: SessionStore, request: IncomingMessage): Promise<Reply> {
  const url = new URL(request.url ?? "/", "http://localhost");
  const token = /(?:^|; )session=([\w-]{43})(?:;|$)/.exec(request.headers.cookie ?? "")?.[1];
  switch (`${request.method} ${url.pathname}`) {
    case "POST /login": {
      const user = url.searchParams.get("user");
      if (!user) return { status: 400, text: "name a user: /login?user=anna" };
      return { status: 200, text: `welcome, ${user}`, cookie: `session=${await store.login(user)}` };
    }
    case "GET /me": {
      const session = token && (await store.load(token));
      if (!session) return { status: 401, text: "not logged in" };
      // A failed refresh only shortens the session, so it does not fail the request.
      if (store.isRefreshDue(session)) await store.refresh(session).catch(console.warn);
      return { status: 200, text: `you are ${session.user}` };
    }
    case "POST /logout":
      if (token) await store.logout(token);
      return { status: 200, text: "logged out", cookie: "session=; Max-Age=0" };
    default:
      return { status: 404, text: "the routes are POST /login, GET /me and POST /logout" };
  }
}

function replyToError(error: unknown): Reply {
  console.error(error);
  return { status: error instanceof RejoinError ? 503 : 500, text: "the request failed; try again" };
}
