/** Checks of this node's copies that tolerate a hung disk. */
import { hungFault } from "../../core/replication/disk-health.ts";
import { timing, type OwnFault } from "../../core/replication/protocol.ts";
import { errorMessage } from "../../model/error-message.ts";
import { pause } from "../../ports/clock.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { withTimeout } from "../turn/with-timeout.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

export class HungDiskError extends Error {}

interface Check {
  readonly at: number;
  readonly probes: boolean;
  readonly result: Promise<OwnFault | undefined>;
}

const pollMs = 1_000;

export class DiskChecks {
  readonly #ports: Pick<ReplicationPorts, "disks" | "clock">;
  /** Callers share a check, so that a hung disk holds only one thread for each copy. */
  readonly #inFlight = new Map<CopyId, Check>();

  constructor(ports: Pick<ReplicationPorts, "disks" | "clock">) {
    this.#ports = ports;
  }

  /** Checks the image and, with `probes`, that the disk takes writes. Never rejects. */
  async check(id: CopyId, probes = false): Promise<OwnFault | undefined> {
    const { disks, clock } = this.#ports;
    for (let running = this.#inFlight.get(id); running !== undefined; running = this.#inFlight.get(id)) {
      const fault = await running.result;
      if (running.probes || !probes) return fault;
    }
    const result = (probes ? disks.probe(id) : Promise.resolve())
      .then(() => disks.check(id))
      .catch((error: unknown): OwnFault => ({ kind: "failed", detail: errorMessage(error) }))
      .finally(() => this.#inFlight.delete(id));
    this.#inFlight.set(id, { at: clock.now(), probes, result });
    return result;
  }

  /** Finds no fault if the disk does not respond at once. */
  async checkBriefly(id: CopyId): Promise<OwnFault | undefined> {
    return withTimeout(this.#ports.clock, pollMs, this.check(id), () => new HungDiskError()).catch(
      () => undefined,
    );
  }

  /** Waits for an operation as long as the disk responds. After HungDiskError, the operation may still complete. */
  async unlessHung<T>(id: CopyId, operation: Promise<T>): Promise<T> {
    const { clock } = this.#ports;
    const ended = new AbortController();
    void Promise.allSettled([operation]).then(() => ended.abort());
    for (;;) {
      // Read before the pause, which lets an agent that was itself stalled receive the check's result.
      const check = this.#inFlight.get(id);
      const isOverdue = clock.now() >= (check?.at ?? Infinity) + timing.hungMs;
      await pause(clock, pollMs, ended.signal);
      if (ended.signal.aborted) return operation;
      if (!this.#inFlight.has(id)) void this.check(id, true);
      else if (isOverdue && this.#inFlight.get(id) === check) throw new HungDiskError(hungFault.detail);
    }
  }
}
