/** A test site behind the ingress, and load from its clients. */
import { join } from "node:path";
import { addressOf, type IngressLab } from "../ingress-lab.ts";

/** The connection types: one per request, HTTP/1.1 keep-alive, HTTP/2, WebSocket and event stream. */
export type ConnectionKind = "fresh" | "kept" | "h2" | "socket" | "events";

export interface Visits {
  /** The number of responses, or of messages for streams. */
  readonly done: Readonly<Record<ConnectionKind, number>>;
  /** The number of streams that a replica closed when it stopped. */
  readonly goodbyes: { readonly socket: number; readonly events: number };
  readonly failures: readonly {
    readonly way: ConnectionKind;
    readonly address: string;
    readonly beganMs: number;
    readonly tookMs: number;
    readonly what: string;
  }[];
  readonly versions: readonly string[];
  readonly longestMs: number;
}

/** Formats one line per failure, so that the start of a failed test's output reveals any pattern. */
export function linesOf(
  failures: Visits["failures"],
  sinceMs = failures[0]?.beganMs ?? 0,
): readonly string[] {
  return failures.map(
    ({ way, address, beganMs, tookMs, what }, index) =>
      `${index + 1} of ${failures.length}: ${way} at ${address}, began at ${beganMs - sinceMs} ms, took ${tookMs} ms: ${what}`,
  );
}

interface Visiting {
  readonly host: string;
  readonly machines: readonly string[];
  /** If false, no WebSockets or event streams are opened. */
  readonly streams?: boolean;
}

/**
 * Returns the manifest of site.js. It runs on the tests' own Bun, whose libraries are in the image `muster`.
 */
export async function siteManifest(
  hosts: readonly string[],
  version: number,
  { isBusy = false } = {},
): Promise<object> {
  const content = await Bun.file(join(import.meta.dir, "site.js")).text();
  return {
    ...{ namespace: "shop", name: "web", replicas: 3, hosts, ports: [8080] },
    ...{ image: "muster", entrypoint: ["/bun"], command: ["run", "/site.js"] },
    ...{ mounts: [`${process.execPath}:/bun:ro`], files: [{ path: "/site.js", content }] },
    env: { V: String(version), BUSY: String(isBusy) },
    update: { parallel: 1, watch: "0s" },
    probes: { readiness: { tcp: 8080, period: "1s" } },
  };
}

/**
 * Returns the results of client load on these machines during `work`. The load starts first. No request
 * starts during an action passed to `betweenRequests`, so each request is clearly before or after it.
 */
export async function visitsDuring(
  lab: IngressLab,
  { host, machines, streams = true }: Visiting,
  work: (betweenRequests: (act: () => Promise<unknown>) => Promise<void>) => Promise<void>,
): Promise<Visits> {
  const words = [
    process.execPath,
    join(import.meta.dir, "load-generator.ts"),
    host,
    lab.rootFile,
    String(streams),
    ...machines.map(addressOf),
  ];
  const client = Bun.spawn([...lab.asClient(...words)], { stdio: ["pipe", "pipe", "inherit"] });
  try {
    const output = client.stdout.values();
    await output.next();
    await work(async (act) => {
      client.kill("SIGSTOP");
      await act().finally(() => client.kill("SIGCONT"));
    });
    await client.stdin.end();
    return JSON.parse(Buffer.concat(await Array.fromAsync(output)).toString());
  } finally {
    client.kill("SIGKILL");
  }
}
