/** The floating-ip add-on: one replica that adds an address to its machine. See docs/guides/floating-ip.md. */
import type { Addon } from "../addon.ts";
import { floatingIpOf, parameters, readyFile, splitList } from "./parameters.ts";

export const floatingIp: Addon = {
  name: "floating-ip",
  summary: "keeps an IP address on one machine, and moves it when that machine fails",
  namespace: "muster",
  parameters,
  check: async (context, client) => (await import("./check.ts")).checkInstall(context, client),
  manifest: ({ values }, container) => ({
    ...container,
    // Other users lose their capabilities at exec.
    user: "0:0",
    capabilities: { drop: ["ALL"], add: ["NET_ADMIN", "NET_RAW"] },
    network: "host",
    floatingIp: floatingIpOf(values),
    // A hook may be in another namespace, and may need access that only an operator can grant.
    api: values["hook"] === undefined ? "self" : "fleet",
    place: { on: splitList(values["on"]), priority: "high" },
    probes: {
      // Only a readiness probe can combine frequent checks at the start with a timeout for a busy machine.
      readiness: {
        exec: ["/usr/local/bin/muster", "internal-exists", readyFile],
        initialDelay: "1s",
        period: "5m",
        timeout: "30s",
      },
    },
  }),
  async hint({ values }, client) {
    const open =
      (await client.status()).view === undefined
        ? "the ingress and all published ports"
        : "only the ports of deployments with a replica on its machine";
    return `next: point your host names to ${floatingIpOf(values).address} in DNS; ${open} are open there`;
  },
  run: async (running) => (await import("./run.ts")).runFloatingIp(running),
};
