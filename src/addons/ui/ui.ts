/**
 * The ui add-on, which serves the web dashboard and the API through the ingress, with token authentication.
 */
import { once } from "node:events";
import type { Addon } from "../addon.ts";
import { hostIn, port, siteHints, siteManifest, siteParameters } from "../tokens/site.ts";

const graceMs = 3_000;

export const ui: Addon = {
  name: "ui",
  summary: "serves the web dashboard and the API through the ingress, with token authentication",
  namespace: "muster",
  parameters: siteParameters,
  manifest: siteManifest,
  async hint({ values }, client) {
    const host = hostIn(values);
    return [
      ...(await siteHints(host, client)),
      `next: create a token with muster access add NAME --role viewer -n NAMESPACE --token --expires 90d, and open https://${host}/#TOKEN`,
      `next: with a token in $MUSTER_TOKEN, you can run this on any computer: muster --host https://${host} ps`,
    ].join("\n");
  },
  async run({ client, values, signal, log }) {
    // Imported lazily, because every command loads the add-on table and most need no server.
    const [{ serveTokenProxy }, { tokenHolderFactory: clientsOf }, { pageFiles }] = await Promise.all([
      import("./token-proxy/token-proxy.ts"),
      import("./token-proxy/page-token-holder.ts"),
      import("./server/page-files.ts"),
    ]);
    const proxy = serveTokenProxy({
      host: hostIn(values),
      files: await pageFiles(),
      createHolder: clientsOf((await client.connection()).socketPath),
      listen: { hostname: "::", port },
    });
    log(`serving https://${hostIn(values)} through the ingress`);
    if (!signal.aborted) await once(signal, "abort");
    await proxy.stop(graceMs);
  },
};
