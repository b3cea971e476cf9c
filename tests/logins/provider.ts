// A real OpenID provider on loopback, whose keys a test can rotate, and which it can take down.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { exportJWK, generateKeyPair, type JWK } from "jose";
import Provider from "oidc-provider";

export const AUDIENCE = "urn:rejoin";
const CLIENT = "page";

type Algorithm = "RS256" | "ES256" | "EdDSA";
export type SigningKey = JWK & { alg: Algorithm };

export async function newKey(alg: Algorithm): Promise<SigningKey> {
  const { privateKey } = await generateKeyPair(alg, { extractable: true });
  return { ...(await exportJWK(privateKey)), alg, kid: crypto.randomUUID() };
}

export class LoginService {
  /** When a node last asked for the keys, by `performance.now()`. */
  lastFetch = 0;
  #port = 0;
  #handle: RequestListener | undefined;
  #server = createServer((request, response) => {
    if (request.url === "/jwks") this.lastFetch = performance.now();
    this.#handle?.(request, response);
  });

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** After a stop, it listens at the same address again. */
  async start(): Promise<void> {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
    this.#port = (this.#server.address() as AddressInfo).port;
  }

  async stop(): Promise<void> {
    if (!this.#server.listening) return;
    this.#server.close().closeAllConnections();
    await once(this.#server, "close");
  }

  /** Publishes these keys, and signs with the first. */
  useKeys(signing: SigningKey, ...others: SigningKey[]): void {
    this.#handle = new Provider(this.url, {
      jwks: { keys: [signing, ...others] },
      cookies: { keys: [randomBytes(32).toString("hex")] },
      clients: [
        {
          client_id: CLIENT,
          redirect_uris: [`${this.url}/done`],
          token_endpoint_auth_method: "none",
          id_token_signed_response_alg: signing.alg,
        },
      ],
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
      extraTokenClaims: () => ({ teams: ["7"] }),
      features: {
        resourceIndicators: {
          useGrantedResource: () => true,
          getResourceServerInfo: () => ({
            scope: "lists",
            accessTokenFormat: "jwt",
            jwt: { sign: { alg: signing.alg, kid: signing.kid } },
          }),
        },
      },
    }).callback();
  }

  /** Goes through the login and consent forms as a browser would, and redeems the authorization code. */
  async logIn(user: string): Promise<{ access_token: string; id_token: string }> {
    const cookies = new Map<string, string>();
    const redirectOf = async (url: string, form?: Record<string, string>): Promise<string> => {
      const response = await fetch(url, {
        ...(form && { method: "POST", body: new URLSearchParams(form) }),
        headers: { cookie: Array.from(cookies, (pair) => pair.join("=")).join("; ") },
        redirect: "manual",
      });
      assert.equal(response.status, 303, await response.text());
      for (const cookie of response.headers.getSetCookie()) {
        const [name = "", value = ""] = cookie.split(/[=;]/);
        cookies.set(name, value);
      }
      return new URL(response.headers.get("location") ?? "", url).href;
    };

    const verifier = randomBytes(32).toString("base64url");
    const client = { client_id: CLIENT, redirect_uri: `${this.url}/done`, resource: AUDIENCE };
    const query = new URLSearchParams({
      ...client,
      response_type: "code",
      scope: "openid lists",
      code_challenge: createHash("sha256").update(verifier).digest("base64url"),
      code_challenge_method: "S256",
    });
    let url = await redirectOf(`${this.url}/auth?${query}`);
    url = await redirectOf(await redirectOf(url, { prompt: "login", login: user, password: "any" }));
    url = await redirectOf(await redirectOf(url, { prompt: "consent" }));

    const code = new URL(url).searchParams.get("code") ?? assert.fail(url);
    const response = await fetch(`${this.url}/token`, {
      method: "POST",
      body: new URLSearchParams({ ...client, grant_type: "authorization_code", code, code_verifier: verifier }),
    });
    assert.equal(response.status, 200, await response.clone().text());
    return response.json();
  }
}
