/**
 * Ends the imports, exports and temporary snapshots of a client that is gone. A poll of the operation, and each chunk
 * of an archive, renews the lease. Leases are not stored, so a new agent removes all temporary snapshots.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import type { SnapshotStore } from "../../ports/snapshot-store.ts";
import type { Transfers } from "./transfers.ts";

export interface LeasesPorts {
  readonly clock: Clock;
  readonly snapshots: Pick<SnapshotStore, "list">;
  readonly transfers: Pick<Transfers, "remove">;
}

const leaseMs = 60_000;

export class Leases {
  readonly #ports: LeasesPorts;
  readonly #leases = new Map<string, { readonly expiry: AbortController; renewedAt: number }>();

  constructor(ports: LeasesPorts) {
    this.#ports = ports;
  }

  /** Starts or extends a lease. The signal aborts when the lease has expired. */
  renew(id: string): AbortSignal {
    const lease = this.#leases.get(id) ?? { expiry: new AbortController(), renewedAt: 0 };
    lease.renewedAt = this.#ports.clock.now();
    this.#leases.set(id, lease);
    return lease.expiry.signal;
  }

  async sweep(): Promise<void> {
    const { clock, snapshots } = this.#ports;
    const message = `the client has sent nothing for ${leaseMs / 1_000} seconds`;
    for (const [id, { expiry, renewedAt }] of this.#leases) {
      if (clock.now() < renewedAt + leaseMs) continue;
      this.#leases.delete(id);
      expiry.abort(new ProblemError({ code: "conflict", message }));
    }
    for (const { id, isTemporary } of await snapshots.list())
      if (isTemporary && !this.#leases.has(id)) await this.removeIfTemporary(id);
  }

  /** Never rejects, because a later sweep repeats the removal. */
  async removeIfTemporary(id: string): Promise<void> {
    const { snapshots, transfers } = this.#ports;
    const all = await snapshots.list().catch(() => []);
    if (all.some((one) => one.id === id && one.isTemporary)) await transfers.remove(id).catch(() => {});
  }
}
