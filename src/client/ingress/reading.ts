/** Reads as much ingress status as the caller's permissions allow. Sends no request that would be refused. */
import { ingressKey, type StoreFault } from "../../model/ingress/status.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { MusterClient } from "../muster-client.ts";
import { deadMachine, type IngressControllers } from "./controllers.ts";
import type { IngressReading, IngressControllerReading } from "./overview.ts";
import { anySelects } from "../../model/permissions/namespace-pattern.ts";

/** Returns the ingress status. With `namespace`, the result omits the hosts of other namespaces. */
export async function readIngress(
  client: MusterClient,
  ingressControllers: IngressControllers,
  namespace: string | undefined,
): Promise<IngressReading> {
  try {
    const { role, namespaces } = await client.self();
    if (!anySelects(namespaces, ingressKey.namespace)) return { kind: "withheld", isSeen: false };
    const [{ status, replicas }, nodes] = await Promise.all([
      client.inspect(ingressKey),
      client.nodes(ingressKey),
    ]);
    if (status !== "active") return { kind: "absent" };
    const dead = new Set(nodes.flatMap((one) => (one.status === "dead" ? one.name : [])));
    const [readings, storeFault] = await Promise.all([
      role === "operator" ? ingressControllers.read(replicas, dead) : undefined,
      dead.size > 0 ? storeFaultAt(client) : undefined,
    ]);
    if (readings === undefined) return { kind: "withheld", isSeen: true, ...(storeFault && { storeFault }) };
    // Add dead nodes whose ingress replica has already been removed, so that the user still sees that the
    // totals omit the counters of those nodes.
    const forgotten = [...dead].filter((node) => !readings.some((one) => one.node === node));
    return {
      kind: "read",
      ingressControllers: [
        ...readings.map((one) => narrowed(one, namespace)),
        ...forgotten.map(deadMachine),
      ].toSorted((a, b) => Number(a.node > b.node) - Number(a.node < b.node)),
      ...(storeFault && { storeFault }),
    };
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const { code, message } = error.problem;
    return code === "not-found" ? { kind: "absent" } : { kind: "failed", message };
  }
}

/**
 * Returns an error if the ingress's store has no quorum. The store is probed directly, because an ingress
 * controller with no certificate to request may not have noticed the quorum loss.
 */
async function storeFaultAt(client: MusterClient): Promise<StoreFault | undefined> {
  try {
    await client.stores.values(ingressKey, { prefix: "-" });
    return undefined;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const { code, message } = error.problem;
    return code === "no-quorum"
      ? { code, message: `certificates cannot be issued or renewed: ${message}` }
      : undefined;
  }
}

function narrowed(
  reading: IngressControllerReading,
  namespace: string | undefined,
): IngressControllerReading {
  if (namespace === undefined || "silence" in reading) return reading;
  const { node, status } = reading;
  const isOwn = ({ deployment }: { readonly deployment: string }): boolean =>
    deployment.startsWith(`${namespace}/`);
  const names = status.names.filter(isOwn);
  const hosts = new Set(names.map(({ host }) => host));
  const certificates = status.certificates.filter(({ host }) => hosts.has(host));
  return { node, status: { ...status, names, invalid: status.invalid.filter(isOwn), certificates } };
}
