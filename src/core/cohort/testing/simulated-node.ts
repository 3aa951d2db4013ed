/** A node of a simulated cohort. The node's promise table survives power losses. */
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import type { InstancePhase, InstanceReport, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import {
  containerResourcesDefault,
  mainContainer,
  portsOf,
  requestOf,
  singleContainer,
} from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import type { PromiseTableSummary } from "../../placement/promise-table.ts";
import type { CohortMachine } from "../machine.ts";
import type { CohortInput } from "../messages.ts";

export const deployment = "d".repeat(32);
const mebibyte = 1024 * 1024;

export function specOf(replicas: number, version: number, hasPort = false): DeploymentSpec {
  return {
    namespace: "shop",
    name: "web",
    replicas,
    template: singleContainer(
      {
        image: `web:${version}`,
        ports: hasPort ? [{ container: 80, published: 8080, protocol: "tcp" }] : [],
        resources: { ...containerResourcesDefault, cpuMillis: 100, memoryBytes: 64 * mebibyte },
      },
      { stopTimeoutMs: 100 },
    ),
  };
}

/** The version whose container exits shortly after each start. */
export const badVersion = 13;

export function isBad({ template }: PromiseTerms): boolean {
  return mainContainer(template).image === `web:${badVersion}`;
}

export interface Kept {
  readonly terms: PromiseTerms;
  phase: InstancePhase;
  restarts: number;
  seq: number;
  ackedSeq: number;
  isReleased: boolean;
}

export interface SimulatedNode {
  readonly id: NodeId;
  isUp: boolean;
  /** The node works, but the membership protocol considers it dead. */
  isMisjudged: boolean;
  isLeaving: boolean;
  /** Number of power losses and agent restarts. Incrementing the count cancels the node's pending events. */
  life: number;
  readonly promiseTable: Map<PromiseId, Kept>;
  readonly tombstones: Set<PromiseId>;
  machine: CohortMachine | undefined;
  applied: number;
  timer: number;
}

/** Returns the summary of the node's promise table that placement uses. */
export function summaryOf(node: SimulatedNode): PromiseTableSummary {
  const lines = [...node.promiseTable.values()]
    .filter((kept) => kept.phase !== "stopped")
    .map(({ terms }) => ({
      ...{ promise: terms.id, deployment, holder: "shop/web", epoch: 1 },
      resources: requestOf(terms.template),
      ports: portsOf(terms.template),
    }));
  const capacity = { cpuMillis: 2000, memoryBytes: 1024 * mebibyte };
  const has = { capacity, takenPorts: [], unable: new Map(), hasDisk: true, isStopping: false };
  return {
    node: node.id,
    attributes: { name: node.id },
    ...has,
    sharesPorts: false,
    lines,
    released: node.tombstones,
  };
}

export function reportOf(kept: Kept, now: Instant): InstanceReport {
  const status = {
    phase: kept.phase,
    ready: kept.phase === "running",
    restarts: kept.restarts,
    containers: [],
  };
  return { promise: kept.terms.id, seq: kept.seq, ...status, sinceMs: now };
}

export function simulatedNode(id: NodeId): SimulatedNode {
  const how = { isUp: true, isMisjudged: false, isLeaving: false, life: 0, applied: 0, timer: 0 };
  return { id, ...how, promiseTable: new Map(), tombstones: new Set(), machine: undefined };
}

/** Returns the initial promise table entry for an admitted promise. */
export function keptOf(terms: PromiseTerms): Kept {
  return { terms, phase: "admitted", restarts: 0, seq: 0, ackedSeq: 0, isReleased: false };
}

export function membersOf(nodes: readonly SimulatedNode[]): CohortInput {
  const of = (isUp: boolean) =>
    nodes
      .filter((node) => (node.isUp && !node.isMisjudged) === isUp)
      .map((node) => ({
        id: node.id,
        name: `n${node.id.slice(0, 1)}`,
        free: { cpuMillis: 1000, memoryBytes: 1024 * mebibyte },
        isLeaving: node.isLeaving,
      }));
  return { kind: "members", alive: of(true), suspect: [], dead: of(false) };
}

/** Returns the promises that run on powered nodes, by slot. */
export function runningOn(nodes: readonly SimulatedNode[]): Map<number, Kept[]> {
  const bySlot = new Map<number, Kept[]>();
  for (const node of nodes) {
    if (!node.isUp) continue;
    for (const kept of node.promiseTable.values())
      if (kept.phase !== "stopped")
        bySlot.set(kept.terms.replica, [...(bySlot.get(kept.terms.replica) ?? []), kept]);
  }
  return bySlot;
}
