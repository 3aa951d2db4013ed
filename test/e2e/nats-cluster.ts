/** Observes a StatefulSet of three real NATS servers from inside its pods. */
import type { KubernetesClients } from "../kubernetes-clients.ts";
import { notYet, waitFor } from "../wait-for.ts";
import type { Image } from "./example-images.ts";

export const natsImage: Image = {
  programs: { "nats-server": "nats-server" },
  settings: ["entrypoint=nats-server"],
};

/** Subscribes at the server $1, publishes at the server $2, and prints what the subscriber receives. */
const relayScript = String.raw`
send() { printf 'CONNECT {}\r\n%b\r\n' "$1"; sleep 0.5; }
{ send 'SUB greeting 1'; send 'PUB greeting 5\r\nhello' | nc "$2" 4222 >&2; } | nc "$1" 4222`;

interface Routes {
  readonly routes: readonly { readonly remote_id: string }[];
}

interface JetStream {
  readonly meta_cluster?: { readonly leader?: string };
}

/**
 * Waits until each server has routes to both others, all name one JetStream leader, and messages pass between
 * servers. Returns the leader. The StatefulSet and its Service are called `name`.
 */
export async function untilClustered(
  api: KubernetesClients,
  name: string,
  headless: string,
): Promise<string> {
  const hosts = [0, 1, 2].map((replica) => `${name}-${replica}.${headless}`);
  const exec = (script: string, args: readonly string[]) =>
    api.run(["kubectl", "exec", `${name}-0`, "--", "sh", "-ec", script, "sh", ...args]);
  const untilReported = <Page, Result>(path: string, read: (pages: readonly Page[]) => Result) =>
    waitFor(`all servers report the cluster at /${path}`, async () => {
      const { code, out, errors } = await exec(
        `for host; do printf ,; wget -qO- $host:8222/${path}; done`,
        hosts,
      );
      return (code === 0 && read(JSON.parse(`[${out.slice(1)}]`))) || notYet(out + errors);
    });

  await untilReported("routez", (pages: readonly Routes[]) =>
    pages.every(({ routes }) => new Set(routes.map((route) => route.remote_id)).size === 2),
  );
  for (const pair of [hosts.slice(1), ["127.0.0.1", name]])
    await waitFor(`a message passes between ${pair.join(" and ")}`, async () => {
      const { out, errors } = await exec(relayScript, pair);
      return out.includes("MSG greeting 1 5\r\nhello") || notYet(out + errors);
    });
  return untilReported("jsz", (pages: readonly JetStream[]) => {
    const leaders = pages.map((page) => page.meta_cluster?.leader);
    return new Set(leaders).size === 1 && leaders[0];
  });
}
