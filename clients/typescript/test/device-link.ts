// A device's network: a proxy on loopback that passes requests to the nodes in turn, and can lose replies or be cut.

import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

export interface Request {
  method: string;
  path: string;
  body: string;
  authorization?: string;
  /** What the node has answered, even if the device never heard it. */
  reply?: { status: number; body: string; isReplayed: boolean };
}

export interface Answer {
  status: number;
  headers?: Record<string, string>;
  body?: string;
}

/** `lose` breaks the connection once the node has answered, and `hold` leaves it open without the answer. */
export type Fate = "pass" | "lose" | "hold" | Answer;

export class Link {
  url = "";
  /** All but the preflights, and those that arrived while the link was cut. */
  readonly requests: Request[] = [];
  decide: (request: Request) => Fate = () => "pass";
  #isCut = false;
  #turn = 0;
  readonly #nodes: string[];
  readonly #server = createServer((request, response) => {
    this.#serve(request, response).catch(() => response.destroy());
  });

  constructor(nodes: string[]) {
    this.#nodes = nodes;
  }

  async listen(): Promise<this> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    return this;
  }

  get writes(): Request[] {
    return this.requests.filter(isWrite);
  }

  cut(): void {
    this.#isCut = true;
    this.#server.closeAllConnections();
  }

  restore(): void {
    this.#isCut = false;
    this.decide = () => "pass";
  }

  /** Resolves when a node has stored the next write. The device hears nothing of it, and the link is cut. */
  async loseNextReply(cause: () => Promise<unknown>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.decide = (request) => (isWrite(request) ? "hold" : "pass");
    this.#onHeld = resolve;
    await Promise.all([promise, cause()]);
    this.cut();
  }

  close(): void {
    this.cut();
    this.#server.close();
  }

  #onHeld = () => {};

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    if (this.#isCut) return void response.destroy();
    const { method = "", url: path = "" } = incoming;
    const request: Request = {
      method,
      path,
      body: await text(incoming),
      authorization: incoming.headers.authorization,
    };
    if (method !== "OPTIONS") this.requests.push(request);
    const fate = method === "OPTIONS" ? "pass" : this.decide(request);
    const cors = { "Access-Control-Allow-Origin": "*", "Access-Control-Expose-Headers": "*" };
    if (typeof fate === "object")
      return void response.writeHead(fate.status, { ...cors, ...fate.headers }).end(fate.body);

    // A write goes on after its sender has left.
    const abandoned = new AbortController();
    if (!isWrite(request)) response.once("close", () => abandoned.abort());
    const { host: _, connection: __, ...headers } = incoming.headers as Record<string, string>;
    const node = this.#nodes[this.#turn++ % this.#nodes.length];
    const reply = await fetch(node + path, {
      method,
      headers,
      body: request.body || undefined,
      signal: abandoned.signal,
    });
    const body = await reply.text();
    request.reply = { status: reply.status, body, isReplayed: reply.headers.has("Idempotent-Replayed") };
    if (fate === "pass") response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(body);
    else if (fate === "lose") response.destroy();
    else if (reply.ok) this.#onHeld();
    else response.destroy();
  }
}

export function isWrite({ method }: Request): boolean {
  return method === "PATCH" || method === "DELETE";
}
