/** Hands a slot to its other current copy when this node's copy does not work (V10). */
import { timing, type OwnFault, type PeerHealth } from "../../core/replication/protocol.ts";
import type { ReportedCopy } from "../../core/replication/start.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import { pause } from "../../ports/clock.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { queryTimeoutMs } from "./link.ts";
import { copyIdOf } from "./local-copies.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

export interface PeerReport {
  readonly health: PeerHealth;
  readonly copy?: ReportedCopy | undefined;
  readonly damage?: string | undefined;
}

interface PeerCheckPorts extends Pick<ReplicationPorts, "clock"> {
  readonly peers: Pick<ReplicationPorts["peers"], "call">;
  readonly discovery: { known(node: NodeId): Pick<MemberRecord, "status"> | undefined };
}

/** A probe waits for a disk that may be busy. */
const probeTimeoutMs = 5_000;
const deathPollMs = 50;

/** Never rejects. */
export async function checkPeer(
  { peers, discovery, clock }: PeerCheckPorts,
  { deployment, namespace, replica }: Pick<PromiseTerms, "deployment" | "namespace" | "replica">,
  { node, probes }: { readonly node: NodeId; readonly probes: boolean },
): Promise<PeerReport> {
  const isDead = (): boolean => discovery.known(node)?.status === "dead";
  if (isDead()) return { health: "unknown" };
  const call = { deployment, namespace, replica, volumes: [], probes };
  const ended = new AbortController();
  const pending = peers
    .call(node, methods.inspectCopy, call, probes ? probeTimeoutMs : queryTimeoutMs)
    .catch(() => undefined)
    .finally(() => ended.abort());
  // In a fast failover, the leader may know of the death a moment before this node does.
  while (!ended.signal.aborted && !isDead()) await pause(clock, deathPollMs, ended.signal);
  const response = ended.signal.aborted ? await pending : undefined;
  if (response?.ok !== true) return { health: "unknown" };
  const { copy, damage } = response.value;
  const isWhole = copy !== undefined && copy.state !== "inconsistent" && damage === undefined;
  return { health: isWhole ? "healthy" : "damaged", copy, damage };
}

export class Handovers {
  readonly #ports: ReplicationPorts;
  readonly #handedOverAt = new Map<CopyId, number>();
  readonly #failedAt = new Map<CopyId, number>();

  constructor(ports: ReplicationPorts) {
    this.#ports = ports;
  }

  /**
   * Reports a fault to the leader. A lost image stops being current at once. Any other copy gives way only to a
   * healthy one. For a slot without a record, `twin` is the node with an equal copy.
   * Returns whether the slot was offered to the other node, and never rejects.
   */
  async report(terms: PromiseTerms, { kind, detail }: OwnFault, twin?: NodeId): Promise<boolean> {
    const { request, peers, clock } = this.#ports;
    const response = await request(terms.id, { kind: "status" });
    if (response?.isHolder !== true) return false;
    const { copies: record } = response;
    const node = record === undefined ? twin : record.current.find((one) => one !== peers.self);
    const mayRecover = record === undefined || kind === "hung" || kind === "failed" || kind === "metadata";
    if (mayRecover && node !== undefined && !(await this.#mayHandOver(terms, node))) return false;
    const stays = mayRecover ? ({ staysCurrent: true } as const) : {};
    const cause = detail.slice(0, errorLengthMax);
    if (record !== undefined)
      await request(terms.id, { kind: "unusable", basis: record.generation, cause, ...stays });
    else if (node !== undefined) await request(terms.id, { kind: "redirect", node });
    if (node !== undefined) this.#handedOverAt.set(copyIdOf(terms), clock.now());
    return node !== undefined;
  }

  /** Notes a failure that the disk does not explain, such as a crash of the daemon. */
  faultIfRepeated(id: CopyId, detail: string): OwnFault | undefined {
    const now = this.#ports.clock.now();
    dropUntil(this.#failedAt, now - timing.repeatedFailureMs);
    const isRepeated = this.#failedAt.has(id);
    this.#failedAt.set(id, now);
    return isRepeated ? { kind: "failed", detail } : undefined;
  }

  async #mayHandOver(terms: PromiseTerms, node: NodeId): Promise<boolean> {
    dropUntil(this.#handedOverAt, this.#ports.clock.now() - timing.handoverMs);
    if (this.#handedOverAt.has(copyIdOf(terms))) return false;
    return (await checkPeer(this.#ports, terms, { node, probes: true })).health === "healthy";
  }
}

function dropUntil(times: Map<CopyId, number>, until: number): void {
  for (const [id, at] of times) if (at <= until) times.delete(id);
}
