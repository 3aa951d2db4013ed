/** Keeps a node in the fleet until other nodes have a current copy of each of its replicated volumes. */
import type { DeploymentsApi } from "../../../api/deployments.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { NodeId } from "../../../model/ids.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { CopyMetadata } from "../../../model/storage/replication.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import { localCopies } from "../../cohorts/copy-survey.ts";

export interface CopyHandoverPorts {
  readonly clock: Clock;
  readonly disks?: ReplicatedDisks;
  readonly deployments: Pick<DeploymentsApi, "inspect">;
  readonly peers: { readonly self: NodeId };
}

/** Enough for a swap of roles or a short resync. A full copy needs a drain. */
const handoverMs = 20_000;
const pollIntervalMs = 200;

/**
 * Waits until other nodes have current copies and, for `moved`, until they also run the replicas. Returns a
 * problem if this node's copies are still needed.
 */
export async function handOverCopies(
  ports: CopyHandoverPorts,
  nodeName: string,
  goal: "copied" | "moved",
): Promise<Problem | undefined> {
  const { clock } = ports;
  const end = clock.now() + handoverMs;
  const copies = await localCopies(ports.disks);
  for (;;) {
    const roles = await Promise.all(copies.map((copy) => roleOf(ports, copy)));
    if (roles.every((role) => role === "dispensable" || (role === "running" && goal === "copied")))
      return undefined;
    const differing = copies[roles.indexOf("differs")];
    if (differing !== undefined) return differenceProblem(nodeName, differing);
    if (clock.now() >= end) {
      const needed = copies[roles.findIndex((role) => role === "only" || role === "unknown")];
      if (needed === undefined) return undefined;
      const deployment = deploymentName(needed);
      return {
        code: "conflict",
        message: `${nodeName} has not left: no other running machine is known to have a current copy of replica ${needed.replica} of ${deployment}`,
        ...advise`run the command again when ${{ kind: "inspect", deployment }} shows a second current copy; use --force to leave anyway`,
      };
    }
    await pause(clock, pollIntervalMs);
  }
}

function differenceProblem(nodeName: string, copy: CopyMetadata): Problem {
  const deployment = deploymentName(copy);
  return {
    code: "conflict",
    message: `${nodeName} has not left: the two copies of replica ${copy.replica} of ${deployment} differ, and its copy may be the intact one`,
    ...advise`choose a copy first; ${{ kind: "inspect", deployment }} shows how; use --force to leave anyway`,
  };
}

async function roleOf(
  { deployments, peers }: CopyHandoverPorts,
  { namespace, name, replica }: CopyMetadata,
): Promise<"dispensable" | "running" | "only" | "differs" | "unknown"> {
  const found = await deployments.inspect({ namespace, name });
  if (!found.ok) return found.error.code === "not-found" ? "dispensable" : "unknown";
  const { copies = [], replicas, freshness, status } = found.value;
  if (status !== "active") return "dispensable";
  if (freshness.source !== "steward") return "unknown";
  const slot = copies.find((one) => one.replica === replica);
  const own = slot?.copies.find(({ node }) => node === peers.self);
  if (own !== undefined && slot?.difference?.nodeNames.includes(own.nodeName) === true) return "differs";
  const current = slot?.copies.filter(({ state }) => state === "current") ?? [];
  if (!current.some(({ node }) => node === peers.self)) return "dispensable";
  if (!current.some(({ node, isNodeUp }) => node !== peers.self && isNodeUp)) return "only";
  return replicas.some((one) => one.replica === replica && one.node === peers.self)
    ? "running"
    : "dispensable";
}
