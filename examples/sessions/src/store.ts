// Login sessions in a Rejoin bucket: they expire when idle, slide while used, and end for good at a logout.
//
// A logout is a put, not a delete: a delete would lose against a refresh that it has not seen. The resolver merges the
// two into a session that is revoked.
//
// Invariant: after `logout` has resolved, `load` never returns the session again.

import { createHash, randomBytes } from "node:crypto";
import { type Bucket, bytes, type Client, type Context, json, RefusedError } from "rejoin-client";

const BUCKET = "sessions";

export interface Timeouts {
  /** A session ends when it was not refreshed for so long. */
  idleMs: number;
  /** A session ends so long after its login, however much it is used. */
  lifetimeMs: number;
}

export interface Session {
  token: string;
  user: string;
  endsAt: number;
  /** When it ends unless it is refreshed. */
  expiresAt: number;
  context: Context;
}

type Entry = { user: string; endsAt: number } | { revoked: 1 };

/** Fails, and says what to run, if the cluster lacks the bucket. */
export async function requireBucket(client: Client): Promise<void> {
  try {
    await client.bucket(BUCKET, bytes).get("any");
  } catch (cause) {
    if (!(cause instanceof RefusedError && cause.reason === "NO_SUCH_BUCKET")) throw cause;
    throw new Error(`there is no bucket ${BUCKET}; run \`rejoin deploy buckets.toml\``, { cause });
  }
}

export class SessionStore {
  readonly #bucket: Bucket<Entry>;
  readonly #timeouts: Timeouts;

  constructor(client: Client, timeouts: Timeouts) {
    this.#bucket = client.bucket(BUCKET, json<Entry>());
    this.#timeouts = timeouts;
  }

  /** Begins a session, and returns its token. */
  async login(user: string): Promise<string> {
    const token = randomBytes(32).toString("base64url");
    await this.refresh({ token, user, endsAt: Date.now() + this.#timeouts.lifetimeMs, context: "" });
    return token;
  }

  /** The session of a token, unless it has ended. */
  async load(token: string): Promise<Session | undefined> {
    const read = await this.#bucket.get(keyOf(token));
    // A node returns siblings while it cannot run the resolver. A logout among them counts all the same.
    const versions = read.kind === "siblings" ? read.siblings : read.kind === "value" ? [read] : [];
    let session: Session | undefined;
    for (const { value, expiresAt } of versions) {
      if ("revoked" in value || value.endsAt <= Date.now()) return undefined;
      session = { ...value, token, expiresAt: expiresAt?.getTime() ?? value.endsAt, context: read.context };
    }
    return session;
  }

  /** Whether a tenth of the idle time has passed. Refreshing only then saves most writes. */
  isRefreshDue({ expiresAt }: Session): boolean {
    return expiresAt - Date.now() < 0.9 * this.#timeouts.idleMs;
  }

  /** Starts the idle time again. Replaces only what `load` saw, so a logout since then stays. */
  async refresh({ token, user, endsAt, context }: Omit<Session, "expiresAt">): Promise<void> {
    await this.#bucket.put(keyOf(token), { user, endsAt }, { context, ttlMs: this.#timeouts.idleMs });
  }

  /** Ends a session. Repeat it after any error: two logouts merge into one. */
  async logout(token: string): Promise<void> {
    // The mark outlives the session, so that even a very late refresh finds it.
    await this.#bucket.put(keyOf(token), { revoked: 1 }, { ttlMs: this.#timeouts.lifetimeMs });
  }
}

/** The store holds no tokens, so that reading it or its backups lets nobody log in. */
export function keyOf(token: string): string {
  return createHash("sha256").update(token).digest("hex");
}
