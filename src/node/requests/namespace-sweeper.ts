/**
 * Frees namespaces that are closed and have no deployment, store, document or quota. The nearest directory node of
 * the namespace record does the work.
 *
 * A sweep first marks such a namespace as unused, and a later sweep frees it. A node that has seen the mark
 * renews the entry before it creates anything there, and the later sweep finds all that was created earlier.
 */
import type { Instant } from "../../core/machine.ts";
import type { NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import {
  documentIndexRefOf,
  idsIn,
  indexRefOf,
  namespacesRef,
  storeIndexRefOf,
} from "../fleet/directory/cohort-records.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import { inBatches } from "../fleet/directory/forwarder.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Namespaces } from "../fleet/namespaces.ts";
import type { Quotas } from "../fleet/quotas.ts";
import type { Peers } from "../peers/peers.ts";
import { missingDirectoryNodes } from "./deployments/look-up.ts";

export const sweepLimits = {
  /** Long enough for a mark to reach all nodes. */
  tickMs: 30_000,
  /** A sweep runs after this time, or earlier if `newMax` namespaces were created. */
  intervalMs: 600_000,
  newMax: 250,
  /** An unused namespace is freed after this time, or earlier if there are `unusedMax` newer ones. */
  unusedMs: 86_400_000,
  unusedMax: 500,
};

export interface NamespaceSweeperPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: Pick<Peers, "self">;
  readonly discovery: Discovery;
  readonly directory: Pick<Directory, "get" | "directoryNodesOf">;
  readonly namespaces: Pick<Namespaces, "existing" | "isSettled" | "setStage">;
  readonly quotas: Pick<Quotas, "all">;
}

export class NamespaceSweeper {
  readonly #ports: NamespaceSweeperPorts;
  /** The time at which a sweep first saw each mark. A changed entry is a new object, and starts again. */
  readonly #markedAt = new WeakMap<NamespaceEntry, Instant>();
  #last: { readonly at: Instant; readonly count: number };
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: NamespaceSweeperPorts) {
    this.#ports = ports;
    this.#last = { at: ports.clock.now(), count: 0 };
  }

  start(): void {
    const { clock, logger } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(clock.now() + sweepLimits.tickMs, () => {
      void this.#sweepIfDue()
        .catch((error: unknown) => logger.debug("failed to free namespaces", { error: String(error) }))
        .then(() => this.start());
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }

  async #sweepIfDue(): Promise<void> {
    const { clock, directory, namespaces, peers, quotas } = this.#ports;
    if (directory.directoryNodesOf(namespacesRef.key)[0] !== peers.self || !namespaces.isSettled) return;
    const { existing } = namespaces;
    const hasGrown = existing.length >= this.#last.count + sweepLimits.newMax;
    if (!hasGrown && clock.now() < this.#last.at + sweepLimits.intervalMs) return;
    const withQuota = await quotas.all();
    const closed = existing.filter(({ name, isOpen }) => !isOpen && !withQuota.has(name));
    await namespaces.setStage(await this.#empty(this.#expired(closed)), "freed");
    await namespaces.setStage(await this.#empty(closed.filter(({ stage }) => stage === undefined)), "unused");
    for (const entry of namespaces.existing)
      if (entry.stage === "unused" && !this.#markedAt.has(entry)) this.#markedAt.set(entry, clock.now());
    this.#last = { at: clock.now(), count: namespaces.existing.length };
  }

  /** Returns the marked entries that are due. */
  #expired(entries: readonly NamespaceEntry[]): readonly NamespaceEntry[] {
    const now = this.#ports.clock.now();
    const ageOf = (entry: NamespaceEntry): number => now - (this.#markedAt.get(entry) ?? now);
    return entries
      .filter((entry) => this.#markedAt.has(entry))
      .sort((a, b) => ageOf(a) - ageOf(b))
      .filter((entry, at) => at >= sweepLimits.unusedMax || ageOf(entry) >= sweepLimits.unusedMs);
  }

  async #empty(entries: readonly NamespaceEntry[]): Promise<readonly NamespaceEntry[]> {
    const areEmpty = await inBatches({ isPartial: true }, entries, ({ name }) => this.#isEmpty(name));
    return entries.filter((_entry, at) => areEmpty[at]);
  }

  /** Returns true only if enough witnesses confirm that the namespace has no cohort. */
  async #isEmpty(namespace: string): Promise<boolean> {
    const { directory, discovery } = this.#ports;
    for (const refOf of [indexRefOf, storeIndexRefOf, documentIndexRefOf]) {
      const ref = refOf(namespace);
      const read = await directory.get(ref);
      if (idsIn(read.entries).length > 0) return false;
      if (!read.isComplete || missingDirectoryNodes(discovery, ref.key, read).length > 0) return false;
    }
    return true;
  }
}
