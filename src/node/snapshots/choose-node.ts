/** Chooses the node for data that no live node has. */
import { formatMemory } from "../../format/bytes.ts";
import type { NodeId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";
import type { Data } from "./steps.ts";

export interface ChooseNodePorts {
  readonly peers: Peers;
  readonly discovery: Discovery;
}

const candidatesMax = 32;
const roomTimeoutMs = 2_000;

/** `preferred` has the snapshot. With `isConsumed`, that node needs no more space. */
export async function chooseNode(
  { peers, discovery }: ChooseNodePorts,
  data: Data,
  {
    bytes,
    preferred,
    isConsumed,
  }: { readonly bytes: number; readonly preferred?: NodeId; readonly isConsumed?: boolean },
): Promise<NodeId> {
  const open = discovery
    .sample()
    .filter(({ status, meta }) => status === "alive" && meta.condition === undefined);
  const rooms = await Promise.all(
    open.slice(0, candidatesMax).map(async ({ id }) => ({
      id,
      room:
        (await peers.call(id, methods.snapshotRoom, {}, roomTimeoutMs).catch(() => undefined))?.bytes ?? -1,
    })),
  );
  const fitting = rooms
    .filter(({ id, room }) => room >= (id === preferred && isConsumed === true ? 0 : bytes))
    .toSorted((a, b) => b.room - a.room);
  const chosen = fitting.find(({ id }) => id === preferred) ?? fitting[0];
  if (chosen !== undefined) return chosen.id;
  throw new ProblemError({
    code: "unplaceable",
    message: `no node has ${formatMemory(bytes)} of disk space for ${formatData(data.ref)}`,
    next: "free some space, or add a machine",
  });
}
