/**
 * The on-disk cache of fleet members. A restarted node uses the cache to find its fleet again and to tell
 * which members are missing.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import { isRestarting, type MemberRecord } from "../../../model/fleet/member.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store } from "../../../ports/store.ts";
import { encode } from "../../../wire/encoding/codec.ts";
import { memberRecordSchema } from "../../../wire/membership/messages.ts";

export interface MemberCachePorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Pick<Store, "commit">;
}

const retryMs = 1_000;

export const cachedMemberSchema = v.object({
  ...memberRecordSchema.entries,
  isDropped: v.exactOptional(v.boolean()),
});
type CachedMember = MemberRecord & { readonly isDropped?: boolean };

/** Returns whether an earlier agent run had dropped the cached member from its member list. Old records lack the flag. */
export function isDropped(member: CachedMember): boolean {
  return member.isDropped ?? (member.status === "dead" && member.meta.isRestarting === undefined);
}

export class MemberCache {
  readonly #ports: MemberCachePorts;
  /**
   * The JSON of each member's `durableFields` at its last write, to skip writes in which none of those fields
   * changed.
   */
  readonly #written = new Map<NodeId, string>();
  /**
   * Writes that failed (for example on a full disk) and await a retry. Undefined means a deletion. Gossip may
   * never mention a dead member again, so without a retry no later write would repair the cache.
   */
  readonly #unwritten = new Map<NodeId, MemberRecord | undefined>();
  #cancel = (): void => {};
  #cancelDrop = (): void => {};

  constructor(ports: MemberCachePorts) {
    this.#ports = ports;
  }

  close(): void {
    this.#cancel();
    this.#cancelDrop();
  }

  /** Keeps the member only as an address to try. Otherwise each restart would list all lost machines again. */
  markDropped(member: MemberRecord): void {
    this.write({ ...member, status: "dead", isDropped: true });
  }

  /** Marks the members that `unseen` returns at the time `at`. */
  markDroppedAt(at: Instant, unseen: () => readonly MemberRecord[]): void {
    this.#cancelDrop = this.#ports.clock.at(at, () => unseen().forEach((member) => this.markDropped(member)));
  }

  write(member: CachedMember): void {
    const { id, name, addresses, meta } = member;
    // Only a change of `durableFields` triggers a write. Free resources are left out, because they change
    // constantly and are stale after a restart. The durable fields matter even while the member is off: an
    // old protocol version blocks newer features, labels decide whether an unscheduled replica could run on
    // the member once it returns, and the metrics address keeps the member a Prometheus target.
    const { protocolVersions, isNew, labels, taints, zone, metricsListen } = meta;
    const durableFields = JSON.stringify([
      name,
      addresses,
      protocolVersions,
      isNew,
      labels,
      taints,
      zone,
      metricsListen,
      meta.runtimeBits,
      meta.otherAddresses,
      // If all agents stop together, only the cache has their announcements.
      isRestarting(member),
      meta.isRestarting,
      isDropped(member),
      meta.shutdown,
      // With a partial view, a restarted agent keeps its tunnels open with the cached records.
      meta.farBlock && [meta.farBlock, meta.wireguard],
    ]);
    if (this.#written.get(id) === durableFields) return;
    this.#written.set(id, durableFields);
    this.#unwritten.delete(id);
    this.#commit(id, member);
  }

  remove(id: NodeId): void {
    this.#written.delete(id);
    this.#unwritten.delete(id);
    this.#commit(id, undefined);
  }

  #commit(id: NodeId, member: MemberRecord | undefined): void {
    const { store, logger } = this.#ports;
    const at = { table: "members", key: id } as const;
    this.#unwritten.delete(id);
    const durableFields = this.#written.get(id);
    store
      .commit([
        member === undefined ? { kind: "delete", ...at } : { kind: "put", ...at, value: encode(member) },
      ])
      .catch((error: unknown) => {
        if (this.#unwritten.size === 0)
          logger.warn("failed to save the member list in this node's local database; retrying", {
            error: String(error),
          });
        if (this.#written.get(id) !== durableFields) return;
        this.#unwritten.set(id, member);
        this.#writeLater();
      });
  }

  #writeLater(): void {
    const { clock } = this.#ports;
    this.#cancel();
    this.#cancel = clock.at(clock.now() + retryMs, () => {
      for (const [id, member] of [...this.#unwritten]) this.#commit(id, member);
    });
  }
}
