// Stands in for the library of a login service: says who the user is, and gets that user's token.

/** Half of a token's lifetime. */
const RENEW_AFTER_MS = 5 * 60_000;

export const user = new URLSearchParams(location.search).get("user") === "ben" ? "ben" : "anna";

let token = "";
let renewAt = 0;

export async function getToken(): Promise<string> {
  if (Date.now() >= renewAt) {
    const response = await fetch(`/tokens/${user}`, { method: "POST" });
    if (!response.ok) throw new Error(`the login failed with status ${response.status}`);
    token = await response.text();
    renewAt = Date.now() + RENEW_AFTER_MS;
  }
  return token;
}
