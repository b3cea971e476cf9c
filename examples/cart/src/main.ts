// Runs the shop against a throw-away cluster, until Ctrl-C.

import { startShop } from "./shop.ts";

console.log("starting three nodes ...");
const shop = await startShop(Number(process.env.PORT ?? 8081));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => shop.stop().then(() => process.exit()));
console.log(`cart: ${shop.url}`);
