/** The kubeconfig of `muster kubectl`. A file with any other cluster or user is never replaced or removed. */
import { readFileSync, rmSync, statSync } from "node:fs";
import { connect } from "node:net";
import { once } from "node:events";
import * as v from "valibot";
import { parse, stringify } from "yaml";
import { CommandFailure } from "../../client/failures.ts";
import { replaceFile } from "../remote/contexts-file.ts";

export interface Endpoint {
  readonly url: string;
  /** The server's certificate or its authority, in PEM. */
  readonly certificate: string;
  readonly token: string;
}

const name = "muster-kubectl";
const ownSchema = v.object({
  clusters: v.strictTuple([v.object({ name: v.literal(name), cluster: v.object({ server: v.string() }) })]),
  users: v.strictTuple([v.object({ name: v.literal(name) })]),
});

export function formatKubeconfig({ url, certificate, token }: Endpoint, namespace: string): string {
  const config = {
    apiVersion: "v1",
    kind: "Config",
    clusters: [{ name, cluster: { server: url, "certificate-authority-data": btoa(certificate) } }],
    users: [{ name, user: { token } }],
    contexts: [{ name, context: { cluster: name, user: name, namespace } }],
    "current-context": name,
  };
  return stringify(config, { version: "1.1" });
}

/** Writes the file with mode 0600, and returns a function that removes it. */
export async function writeKubeconfig(
  path: string,
  endpoint: Endpoint,
  namespace: string,
): Promise<() => void> {
  const port = new URL(endpoint.url).port;
  const existing = statSync(path, { throwIfNoEntry: false });
  if (existing !== undefined && !(existing.isFile() && existing.size === 0)) {
    const refusal = (reason: string) =>
      new CommandFailure({
        code: "conflict",
        message: `${path} ${reason}`,
        next: "name a new file with --kubeconfig",
      });
    const previous = existing.isFile() ? ownPortIn(path) : undefined;
    if (previous === undefined) throw refusal("has content that muster kubectl did not write");
    // Replacing the file would send the other server's users to this fleet.
    if (previous !== port && (await isListening(previous)))
      throw refusal("is in use by another muster kubectl");
  }
  replaceFile(path, formatKubeconfig(endpoint, namespace));
  return () => {
    if (ownPortIn(path) === port) rmSync(path);
  };
}

/** Returns the server's port, or undefined if the file is not from `muster kubectl`. */
function ownPortIn(path: string): string | undefined {
  try {
    const { clusters } = v.parse(ownSchema, parse(readFileSync(path, "utf8"), { logLevel: "error" }));
    return new URL(clusters[0].cluster.server).port;
  } catch {
    return undefined;
  }
}

function isListening(port: string): Promise<boolean> {
  const socket = connect(Number(port), "127.0.0.1");
  return once(socket, "connect")
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
