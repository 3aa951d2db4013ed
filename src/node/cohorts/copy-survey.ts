/** Asks nodes which copies of a deployment's replicated volumes they have. */
import type { OwnFault } from "../../core/replication/protocol.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { FoundCopy } from "../../model/storage/found-copies.ts";
import type { CopyMetadata } from "../../model/storage/replication.ts";
import type { CopyFiles, StoredCopy } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";
import { nodeNameOf, type FleetView } from "./views/deployment-views.ts";

const surveyTimeoutMs = 3_000;

/** Returns the metadata of the state from which a replica could start. A lost image counts as inconsistent. */
export function usableState(
  { metadata, beforeResync }: StoredCopy,
  fault: OwnFault | undefined,
): CopyMetadata {
  return fault?.kind === "lost" ? { ...metadata, state: "inconsistent" } : (beforeResync ?? metadata);
}

/** Returns this node's copies, without old copies. */
export async function localCopies(
  disks: Pick<CopyFiles, "list" | "check"> | undefined,
  deployment?: DeploymentId,
): Promise<readonly CopyMetadata[]> {
  if (disks === undefined) return [];
  const copies = (await disks.list(deployment)).filter(({ setAsideMs }) => setAsideMs === undefined);
  return Promise.all(
    copies.map(async (copy) => usableState(copy, await disks.check(copy.id).catch(() => undefined))),
  );
}

/** Fails unless every node responds, because a silent node may have the latest copy. */
export async function surveyCopies(
  { peers, view }: { readonly peers: Peers; readonly view: FleetView },
  deployment: DeploymentId,
  nodes: readonly NodeId[],
): Promise<Outcome<readonly FoundCopy[], Problem>> {
  const silent: string[] = [];
  const responses = nodes.map(async (node): Promise<readonly FoundCopy[]> => {
    const copies = await peers
      .call(node, methods.foundCopies, { deployment }, surveyTimeoutMs)
      .catch(() => undefined);
    if (copies === undefined) silent.push(nodeNameOf(view, node));
    return (copies ?? []).map((copy) => ({ ...copy, node }));
  });
  const found = (await Promise.all(responses)).flat();
  if (silent.length === 0) return ok(found);
  return refused({
    code: "unreachable",
    message: `nothing was changed: no response from ${silent.toSorted().join(", ")}, which may have a copy of the data`,
    next: "run the command again in a moment",
  });
}
