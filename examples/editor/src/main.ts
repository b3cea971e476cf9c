// Runs the cluster, two Hocuspocus servers and the page, until Ctrl-C.

import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { Deployment } from "./deployment.ts";
import { createSite } from "./site.ts";

console.log("starting three nodes and two Hocuspocus servers ...");
const deployment = await Deployment.start();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => deployment.stop().then(() => process.exit()));

try {
  const site = await createSite(deployment);
  await once(site.listen(Number(process.env.PORT ?? 8084), "127.0.0.1"), "listening");
  console.log(`editor: http://127.0.0.1:${(site.address() as AddressInfo).port}`);
} catch (error) {
  await deployment.stop();
  throw error;
}
