// The console behind each proxy in $REJOIN_PROXIES. tests/http/proxy starts them, and creates the bucket `notes`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { press, see, setUp } from "./browser.js";

const urls = process.env.REJOIN_PROXIES.split(",");
const open = setUp({ urls, start() {}, stop() {} });

for (const [index, url] of urls.entries()) {
  test(`a_key_arrives_live_and_is_edited_through_proxy_${index}`, async (t) => {
    // The other members do not list the proxy in `cors_origins`.
    const page = await open(t, "keys?bucket=notes", { url, expectedErrors: /blocked by CORS|ERR_FAILED/ });
    await see(page, "Watching 1 node");
    await see(page.locator(".keys"), "zipped");
    const key = `${url}/v1/buckets/notes/keys/console-${index}`;
    await fetch(key, { method: "PUT", body: "before" });
    await page.getByRole("button", { name: `console-${index}` }).click();
    await press(page, "Edit");
    await page.getByRole("textbox", { name: "Value" }).fill("after");
    await press(page, "Save");
    await see(page, "The value is saved.");
    assert.equal(await (await fetch(key)).text(), "after");
  });
}
