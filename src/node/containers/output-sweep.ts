/**
 * Deletes this node's saved output of job runs that the job's run history no longer lists. A node that only
 * stores output is not in the job's cohort and gets no notification, so it polls.
 */
import type { DeploymentId } from "../../model/ids.ts";
import type { RunLogsPorts } from "./run-logs.ts";

const sweepIntervalMs = 600_000;
/** Debounce delay after a job attempt ends. Attempts that end within this delay share one sweep. */
const debounceMs = 5_000;

export class OutputSweep {
  readonly #ports: RunLogsPorts;
  readonly #pending = new Map<DeploymentId, { readonly atMs: number; readonly cancel: () => void }>();
  #isClosed = false;

  constructor(ports: RunLogsPorts) {
    this.#ports = ports;
    ports.promiseTable.outputs.onKept(({ deployment }) => this.#schedule(deployment, debounceMs));
  }

  start(): void {
    for (const { deployment } of this.#ports.promiseTable.outputs.all())
      this.#schedule(deployment, sweepIntervalMs);
  }

  close(): void {
    this.#isClosed = true;
    for (const { cancel } of this.#pending.values()) cancel();
  }

  #schedule(deployment: DeploymentId, pauseMs: number): void {
    const { clock, logger } = this.#ports;
    const atMs = clock.now() + pauseMs;
    const before = this.#pending.get(deployment);
    if (this.#isClosed || (before !== undefined && before.atMs <= atMs)) return;
    before?.cancel();
    const cancel = clock.at(atMs, () => {
      this.#pending.delete(deployment);
      this.#sweep(deployment).catch((error: unknown) =>
        logger.debug("failed to clean up the output of old runs", { deployment, error: String(error) }),
      );
    });
    this.#pending.set(deployment, { atMs, cancel });
  }

  async #sweep(deployment: DeploymentId): Promise<void> {
    const { outputs } = this.#ports.promiseTable;
    const kept = outputs.all().filter((one) => one.deployment === deployment);
    const [first] = kept;
    if (first === undefined) return;
    this.#schedule(deployment, sweepIntervalMs);
    const listed = await this.#ports.runs(first);
    // `not-found` means that the job was deleted, and `invalid-request` that it has become a service: no run
    // is kept. After any other error, it is unknown which runs to keep, so delete nothing.
    if (!listed.ok && listed.error.code !== "not-found" && listed.error.code !== "invalid-request") return;
    const runs = listed.ok ? listed.value.runs : [];
    await outputs.drop(
      kept.filter((one) => !runs.some(({ number, dueMs }) => number === one.number && dueMs === one.dueMs)),
    );
  }
}
