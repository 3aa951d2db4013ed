/**
 * The records of volume moves that a node persists. They include forwardings, each of which names the node to
 * which some data has moved.
 */
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { MoveSet, MoveSetVolume, Move } from "../../model/storage/volume-move.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

/** The source's steps, in order. `undo` follows a failure before `decide`, or a refusal at `decide`. */
export const departureSteps = [
  "prepare",
  "announce",
  "pass",
  "check",
  "stop",
  "last-pass",
  "decide",
  "set-aside",
  "let-go",
  "undo",
] as const;
export type DepartureStep = (typeof departureSteps)[number];

/**
 * The target's steps. In `expect` and `outlast`, the target polls the source to learn whether the move is
 * still in progress.
 */
export const arrivalSteps = ["expect", "install", "tell", "outlast", "drop"] as const;
export type ArrivalStep = (typeof arrivalSteps)[number];

/** Records that the data of a slot or volume has moved from this node to another. */
export interface Forwarding {
  readonly key: string;
  readonly to: NodeId;
  /** For a shared volume: the epoch of the volume's location on the new node. */
  readonly epoch?: number;
}

export interface MoveRecords {
  readonly departures: readonly {
    readonly move: Move;
    readonly step: DepartureStep;
    /** The reason why the move was aborted. */
    readonly reason?: string;
  }[];
  /** Only the moves whose data this node has accepted. */
  readonly arrivals: readonly { readonly move: Move; readonly step: ArrivalStep }[];
  /** Oldest first. */
  readonly forwardings: readonly Forwarding[];
}

export const emptyMoveRecords: MoveRecords = { departures: [], arrivals: [], forwardings: [] };

export const forwardingsMax = 4_096;

export function volumeKey({ owner, volume }: MoveSetVolume): string {
  return `${owner.deployment}/${volume}`;
}

export function slotKey(deployment: DeploymentId, replica: number): string {
  return `${deployment}#${replica}`;
}

/** Returns one forwarding for each volume, and for each slot of a deployment that has its own volumes. */
export function forwardingsOf({ cargo: moveSet, to }: Move): readonly Forwarding[] {
  const { volumes, parties: movedDeployments, epochs } = moveSet;
  const ofVolumes = volumes.map((one): Forwarding => {
    const shared = one.owner.name === undefined ? `${one.owner.namespace}/${one.volume}` : undefined;
    const epoch = epochs.find(({ volume }) => volume === shared)?.epoch;
    return { key: volumeKey(one), to, ...omitUndefined({ epoch }) };
  });
  const ofSlots = movedDeployments
    .filter(({ deployment }) => volumes.some(({ owner }) => owner.deployment === deployment))
    .flatMap(({ deployment, slots }) => slots.map((slot) => ({ key: slotKey(deployment, slot), to })));
  return [...ofVolumes, ...ofSlots];
}

export function shareVolumes(a: Pick<MoveSet, "volumes">, b: Pick<MoveSet, "volumes">): boolean {
  const keys = new Set(a.volumes.map(volumeKey));
  return b.volumes.some((volume) => keys.has(volumeKey(volume)));
}

export function haveSameVolumes(a: MoveSet, b: MoveSet): boolean {
  const keysOf = ({ volumes }: MoveSet): string => volumes.map(volumeKey).toSorted().join();
  return keysOf(a) === keysOf(b);
}
