/** The IDs that this node's modules subscribe to, and their lookups. */
import type { MembershipMachine } from "../../../core/membership/machine.ts";
import type { MembershipInput } from "../../../core/membership/protocol.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import type { Located } from "../discovery/discovery.ts";

export interface SubscribedIdsPorts {
  readonly machine: Pick<MembershipMachine, "isPending">;
  readonly feed: (input: MembershipInput) => void;
  readonly locate?: (id: NodeId) => Promise<Located>;
  /** Members known only from an earlier agent run. */
  readonly remembered: ReadonlyMap<NodeId, MemberRecord>;
  readonly rememberedStatus: () => "suspect" | "dead" | undefined;
}

export class SubscribedIds {
  readonly #ports: SubscribedIdsPorts;
  readonly #byOwner = new Map<string, ReadonlySet<NodeId>>();
  /** Replaced on each change. */
  all: ReadonlySet<NodeId> = new Set();

  constructor(ports: SubscribedIdsPorts) {
    this.#ports = ports;
  }

  set(owner: string, ids: ReadonlySet<NodeId>): void {
    if (ids.symmetricDifference(this.#byOwner.get(owner) ?? new Set()).size === 0) return;
    if (ids.size === 0) this.#byOwner.delete(owner);
    else this.#byOwner.set(owner, ids);
    this.all = new Set(this.#byOwner.values().flatMap((owned) => owned));
    this.#ports.feed({ kind: "subscribe", ids: [...this.all] });
  }

  /** Returns the subscribed nodes whose lookup has not completed. */
  pending(): Pick<MemberRecord, "id" | "name">[] {
    const { machine, remembered } = this.#ports;
    const ids = [...this.all].filter((id) => machine.isPending(id));
    return ids.map((id) => ({ id, name: remembered.get(id)?.name ?? shortId(id) }));
  }

  async locate(id: NodeId): Promise<void> {
    const { locate, remembered, rememberedStatus, feed } = this.#ports;
    if (locate === undefined) return;
    const result = await locate(id);
    const found = result.kind === "found" ? result.member : undefined;
    const cached = remembered.get(id);
    // After a fleet-wide power failure, a cached member gets time to boot.
    if (cached !== undefined && found?.status !== "alive" && rememberedStatus() === "suspect") return;
    const member = found ?? (cached && { ...cached, status: "dead" as const });
    if (member !== undefined || result.kind === "absent") feed({ kind: "located", id, member });
  }
}
