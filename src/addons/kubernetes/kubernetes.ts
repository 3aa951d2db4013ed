/** The kubernetes add-on, which serves the Kubernetes API through the ingress, with token authentication. */
import { once } from "node:events";
import type { Addon } from "../addon.ts";
import { hostIn, port, siteHints, siteManifest, siteParameters } from "../tokens/site.ts";

export const kubernetes: Addon = {
  name: "kubernetes",
  summary: "serves the Kubernetes API for kubectl and Helm through the ingress, with token authentication",
  namespace: "muster",
  parameters: siteParameters,
  manifest: siteManifest,
  async hint({ values }, client) {
    const host = hostIn(values);
    return [
      ...(await siteHints(host, client)),
      "next: create a token with muster access add NAME --role editor -n NAMESPACE --token --expires 90d > token",
      "next: add the fleet to your kubeconfig, on any computer that has the file token:",
      `  kubectl config set-cluster ${host} --server https://${host}`,
      `  kubectl config set-credentials ${host} --token "$(cat token)"`,
      `  kubectl config set-context ${host} --cluster ${host} --user ${host}`,
      `  kubectl config use-context ${host}`,
    ].join("\n");
  },
  async run({ client, values, signal, log }) {
    const { serveWithTokens } = await import("./token-server.ts");
    const { socketPath } = await client.connection();
    const server = serveWithTokens({
      host: hostIn(values),
      socketPath,
      listen: { hostname: "::", port },
      log,
    });
    log(`serving https://${hostIn(values)} through the ingress`);
    if (!signal.aborted) await once(signal, "abort");
    await server.stop();
  },
};
