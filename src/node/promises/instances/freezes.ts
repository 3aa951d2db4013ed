/** Keeps the supervisor and users' sessions away from the containers that snapshots freeze. */
import type { RoleOf } from "../../../core/supervisor/protocol.ts";
import type { VolumeUser } from "../../../core/supervisor/containers/freeze.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { PromiseId } from "../../../model/ids.ts";

export interface FreezesPorts {
  readonly termsOf: (promise: PromiseId) => PromiseTerms | undefined;
  readonly users: (roleOf: RoleOf) => readonly VolumeUser[];
  /** Feeds the input `freeze` to the supervisor, and resolves when the input is processed. */
  readonly apply: (roleOf: RoleOf) => Promise<void>;
}

interface Reservation {
  readonly roleOf: RoleOf;
  readonly released: Promise<void>;
}

/** `copy` writes to a container's volumes from outside its cgroup. `session` lasts until a session is open. */
type Access = "copy" | "session";

export class Freezes {
  readonly #ports: FreezesPorts;
  readonly #reservations = new Set<Reservation>();
  readonly #accesses = new Set<{ readonly promise: PromiseId; readonly access: Access }>();

  constructor(ports: FreezesPorts) {
    this.#ports = ports;
  }

  users(roleOf: RoleOf): readonly VolumeUser[] {
    return this.#ports.users(roleOf);
  }

  /** Returns an access to the replica that is in progress. */
  accessTo(promise: PromiseId): Access | undefined {
    return this.#accesses.values().find((one) => one.promise === promise)?.access;
  }

  /** Returns whether a snapshot has reserved the replica as a writer. */
  isReserved(promise: PromiseId): boolean {
    return this.#reservationOf(promise) !== undefined;
  }

  /** From `applied` until `release`, no start, stop, wake, probe or access begins for the writers. */
  reserve(roleOf: RoleOf): { readonly applied: Promise<void>; readonly release: () => void } {
    const { promise: released, resolve } = Promise.withResolvers<void>();
    const reservation = { roleOf, released };
    this.#reservations.add(reservation);
    const release = (): void => {
      this.#reservations.delete(reservation);
      void this.#apply();
      resolve();
    };
    return { applied: this.#apply(), release };
  }

  /** Runs `work` when the replica is not frozen for a snapshot. A freeze in turn waits for `work`. */
  async whileThawed<T>(promise: PromiseId, access: Access, work: () => Promise<T>): Promise<T> {
    while (this.isReserved(promise)) await this.#reservationOf(promise)?.released;
    const entry = { promise, access };
    this.#accesses.add(entry);
    try {
      return await work();
    } finally {
      this.#accesses.delete(entry);
    }
  }

  #reservationOf(promise: PromiseId): Reservation | undefined {
    const terms = this.#ports.termsOf(promise);
    return terms && this.#reservations.values().find(({ roleOf }) => roleOf(terms) === "writer");
  }

  #apply(): Promise<void> {
    const all = [...this.#reservations];
    return this.#ports.apply((terms) => {
      const roles = all.flatMap(({ roleOf }) => roleOf(terms) ?? []);
      return roles.includes("writer") ? "writer" : roles[0];
    });
  }
}
