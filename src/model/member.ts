/** What one node tells the fleet about itself, and what the fleet thinks of it. */
import type { NodeMarks } from "./node-marks.ts";

/**
 * `suspect`: a probe failed and the member has not refuted yet. `dead`: the suspicion ran out.
 * `left`: the member said goodbye. A dead or left member may come back under the same id.
 */
export const memberStatuses = ["alive", "suspect", "dead", "left"] as const;
export type MemberStatus = (typeof memberStatuses)[number];

/**
 * What a node says of itself that no probe finds out. `leaving`: it is about to leave the fleet. `stalled`: its store takes no writes, so
 * that it can decide, start and stop nothing. `lost`: it has been stalled for so long that its promises go to others.
 * `cordoned` and `draining`: its users want it so (`Availability`).
 */
export const memberConditions = ["leaving", "stalled", "lost", "cordoned", "draining"] as const;
export type MemberCondition = (typeof memberConditions)[number];

/** `open`: it takes replicas. `cordoned`: it takes no new ones. `draining`: it gives away those that can go, too. */
export const availabilities = ["open", "cordoned", "draining"] as const;
export type Availability = (typeof availabilities)[number];

/** The number of address blocks in the usual range (`node/network/blocks.ts`). Gossip has a greater block number in `farBlock`. */
export const usualBlocks = 2_048;
/** How many of its networks a node tells. */
export const toldNetworksMax = 8;

/** Coarse hints that placement filters on before it asks. Small on purpose: it travels in gossip. */
export interface MemberMeta {
  readonly zone?: string;
  /** As in OCI platform names: `amd64`, `arm64`. */
  readonly architecture?: string;
  /** Told also when there are none; taints only when there are some. */
  readonly labels?: NodeMarks["labels"];
  readonly taints?: NodeMarks["taints"];
  /** The agent's version, for people. */
  readonly version?: string;
  readonly capacityCpuMillis?: number;
  readonly capacityMemoryBytes?: number;
  readonly freeCpuMillis: number;
  readonly freeMemoryBytes: number;
  /** How many replicas it has promised. */
  readonly promises?: number;
  readonly condition?: MemberCondition;
  /** The block of IPv4 addresses that its replicas have (`node/network/blocks.ts`). */
  readonly block?: number;
  /** In place of `block`, for one outside the usual range. Told only while every node knows the field. */
  readonly farBlock?: number;
  /** IPv4 networks of its machine that blocks have to keep out of, such as `10.212.0.0/16`. Told only while every node knows the field. */
  readonly networks?: readonly string[];
  /** By which others encrypt what they send to its replicas. Told with the block; absent where it cannot encrypt. */
  readonly wireguard?: string;
  /** A firewall of its machine drops what is forwarded for replicas. Told only while every node knows the field. */
  readonly hasFirewall?: true;
  /** `host:port` on which it serves its metrics, as it is bound. Told only while every node knows the field. */
  readonly metricsListen?: string;
  /** Which keys of the fleet it has (`markOf`). Absent while they are those that the fleet was founded with. */
  readonly keys?: string;
  /** Drawn anew by each start of its agent, which lets groups rest with it. */
  readonly life?: number;
  /** It has joined a moment ago, and may not know yet what there is. */
  readonly isNew?: true;
  /** Lowest and highest wire protocol version the node speaks. */
  readonly protocolVersions: readonly [min: number, max: number];
}

/** What a node tells of the network around its machine. */
export type ToldSurroundings = Pick<MemberMeta, "hasFirewall" | "networks">;

/** One member as gossiped. */
export interface MemberRecord {
  /** 32 lower-case hex digits. */
  readonly id: string;
  readonly name: string;
  /** `host:port`, the preferred one first; never empty. */
  readonly addresses: readonly string[];
  /** Only the member itself raises it; of two records the one with the greater incarnation is newer. */
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly meta: MemberMeta;
}

/** As host names, those of machines are the same in any case. */
export function isSameName(a: string, b: string): boolean {
  return a.toLowerCase() === b.toLowerCase();
}

/** Those that a user means by a name. Where two differ only in case, the one that is written so. */
export function calledSo<Node extends { readonly name: string }>(
  nodes: readonly Node[],
  wanted: string,
): readonly Node[] {
  const exact = nodes.filter(({ name }) => name === wanted);
  return exact.length > 0 ? exact : nodes.filter(({ name }) => isSameName(name, wanted));
}
