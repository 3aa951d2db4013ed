/**
 * Pure conversions: membership records to the fleet state that cohorts receive, and this node's state to
 * gossip metadata.
 */
import type { Candidate, Members, NamedNode } from "../../../core/cohort/messages.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { MemberCondition, MemberMeta, MemberRecord } from "../../../model/fleet/member.ts";
import { labelsAndTaintsBytesMax, type LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import { isBehind, isOutdated } from "../../../model/fleet/protocol.ts";
import type { Resources } from "../../../model/deployment/spec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { AgentOptions } from "../../options.ts";
import { bytesOf } from "../node-settings/own-labels.ts";
import { advertisedBy } from "../../../model/runtimes/advertised.ts";
import { isUnreliable } from "../../../model/fleet/outages.ts";
import { isPacketLoss } from "../../../model/usage/warnings.ts";
import type { Maintenance } from "../../../model/fleet/maintenance.ts";
import { fitted } from "../../../wire/encoding/fit.ts";
import { memberMetaSchema } from "../../../wire/membership/messages.ts";

/** Free memory is gossiped in steps of this size, so that small changes cause no gossip. */
const memoryStepBytes = 16 * 1024 * 1024;

/**
 * Returns the fleet member with its effective status. A node whose disk refuses writes still responds to
 * probes, so its gossiped condition overrides the probe result: `stalled` counts as suspect, and `lost` as
 * dead.
 */
export function withEffectiveStatus<Found extends MemberRecord | undefined>(
  member: Found,
  self: NodeId,
): Found {
  if (member === undefined || member.id === self || member.status !== "alive") return member;
  const { condition } = member.meta;
  if (condition === "lost") return { ...member, status: "dead" };
  return condition === "stalled" ? { ...member, status: "suspect" } : member;
}

/** The converted record of each alive member, because a change leaves nearly all records as they are. */
const candidates = new WeakMap<MemberRecord, Candidate | undefined>();

export interface OwnState {
  readonly self: NodeId;
  readonly condition: MemberCondition | undefined;
  readonly maintenance?: Maintenance;
  readonly labelsAndTaints: LabelsAndTaints;
  /**
   * Forgotten nodes. They are listed separately, because a cohort may still count one as a voter after the
   * membership protocol has dropped it.
   */
  readonly forgotten: readonly Pick<NamedNode, "id" | "name">[];
  /** Nodes that are confirmed to be off, which the membership protocol may have dropped too. */
  readonly off?: readonly Pick<NamedNode, "id" | "name">[];
  /** Subscribed nodes whose lookup has not completed, and which count as suspects. */
  readonly pending?: readonly NamedNode[];
  readonly lastSeenMs?: (id: NodeId) => number | undefined;
}

/**
 * Builds the fleet state for cohorts. Nodes that left count as dead, so that their replicas are rescheduled.
 * This node's condition comes from `own`, because the node may be unable to gossip its condition.
 */
export function fleetSnapshot(members: readonly MemberRecord[], own: OwnState): Members {
  const alive: Candidate[] = [];
  const off = new Set(own.off?.map(({ id }) => id));
  const suspect: NamedNode[] = (own.pending ?? []).filter(({ id }) => !off.has(id));
  const dead: NamedNode[] = [];
  for (const member of members) {
    const cached = member.id === own.self ? undefined : candidates.get(member);
    if (cached !== undefined) {
      alive.push(cached);
      continue;
    }
    const { id, name, status, meta } = withEffectiveStatus(member, own.self);
    const zone = meta.zone === undefined ? {} : { zone: meta.zone };
    const [, protocol] = meta.protocolVersions;
    const { keepsCopies, shutdown } = id === own.self ? (own.maintenance ?? {}) : meta;
    // The version of a node that receives no logs must not block features.
    const node = {
      id,
      name,
      ...(isOutdated(protocol) ? {} : { protocol }),
      ...zone,
      ...omitUndefined({ keepsCopies, shutdown }),
    };
    const condition = id === own.self ? own.condition : meta.condition;
    const labelsAndTaints = id === own.self ? own.labelsAndTaints : meta;
    if (status === "alive")
      alive.push({
        ...node,
        ...placementHintsOf(meta),
        ...advertisedBy(meta),
        ...omitUndefined({ promises: meta.promises, architecture: meta.architecture }),
        ...(labelsAndTaints.labels === undefined
          ? {}
          : { labelsAndTaints: { labels: labelsAndTaints.labels, taints: labelsAndTaints.taints ?? [] } }),
        ...(condition === "leaving" || condition === "draining" ? { isLeaving: true } : {}),
        ...(condition === "draining" ? { isDraining: true } : {}),
        ...(condition === "cordoned" || condition === "draining" ? { isClosed: true } : {}),
        ...(meta.relays === undefined ? {} : { isOutboundOnly: true }),
        ...(meta.warnings?.some(isPacketLoss) === true ? { losesPackets: true } : {}),
        ...omitUndefined({ life: meta.life }),
      });
    else if (status === "suspect")
      suspect.push({ ...node, ...(meta.condition === "stalled" ? { isStalled: true } : {}) });
    else
      dead.push({
        ...node,
        ...(status === "left" ? { hasLeft: true } : lastSeenField(own.lastSeenMs?.(id))),
      });
    if (status === "alive" && id !== own.self) candidates.set(member, alive.at(-1));
  }
  const known = new Set(members.map(({ id }) => id));
  for (const { id, name } of own.forgotten) if (!known.has(id)) dead.push({ id, name, hasLeft: true });
  const forgotten = new Set(own.forgotten.map(({ id }) => id));
  dead.push(...(own.off ?? []).filter(({ id }) => !known.has(id) && !forgotten.has(id)));
  return {
    alive,
    suspect,
    dead: dead.map((node) => ({
      ...node,
      ...(forgotten.has(node.id) && { isForgotten: true }),
      ...(off.has(node.id) && { isOff: true }),
    })),
  };
}

function lastSeenField(heardMs: number | undefined): { readonly heardMs?: number } {
  return heardMs === undefined ? {} : { heardMs };
}

/** Returns a member's gossiped resources and reliability. */
export function placementHintsOf(
  meta: MemberMeta,
): Pick<Candidate, "free" | "capacity"> & { readonly isUnreliable?: true } {
  const { capacityCpuMillis: cpuMillis, capacityMemoryBytes: memoryBytes, disk } = meta;
  const hasCapacity = cpuMillis !== undefined && memoryBytes !== undefined;
  return {
    free: {
      cpuMillis: meta.freeCpuMillis,
      memoryBytes: meta.freeMemoryBytes,
      ...(disk && { diskBytes: disk[0] }),
    },
    ...(hasCapacity && { capacity: { cpuMillis, memoryBytes, ...(disk && { diskBytes: disk[1] }) } }),
    ...(isUnreliable(meta.outages) && { isUnreliable: true }),
  };
}

/**
 * Returns the names of the fleet members that do not support the protocol `version`. Ignores nodes that left,
 * because they would return as new members. Also ignores nodes that are too old to receive any log.
 */
export function membersBehind(members: readonly MemberRecord[], version: number): readonly string[] {
  return members
    .filter(({ status, meta }) => status !== "left" && isBehind(meta.protocolVersions[1], version))
    .map(({ name }) => name)
    .toSorted();
}

/** Returns the labels and taints to gossip, or nothing if they do not fit in a datagram. */
export function gossipedLabelsAndTaints(
  labelsAndTaints: LabelsAndTaints,
): Pick<MemberMeta, "labels" | "taints"> {
  if (bytesOf(labelsAndTaints) > labelsAndTaintsBytesMax) return {};
  const { labels, taints } = labelsAndTaints;
  return { labels, ...(taints.length === 0 ? {} : { taints }) };
}

export function gossipedMeta(
  { version, architecture, zone, capacity, protocolVersions }: AgentOptions,
  free: Resources,
  more: Pick<
    MemberMeta,
    "labels" | "taints" | "promises" | "condition" | "block" | "wireguard" | "keys" | "life"
  > = {},
): MemberMeta {
  return fitted(memberMetaSchema, {
    version,
    architecture,
    ...omitUndefined({ zone }),
    capacityCpuMillis: capacity.cpuMillis,
    capacityMemoryBytes: capacity.memoryBytes,
    freeCpuMillis: free.cpuMillis,
    freeMemoryBytes: Math.floor(free.memoryBytes / memoryStepBytes) * memoryStepBytes,
    ...more,
    protocolVersions,
  });
}
