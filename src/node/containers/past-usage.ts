/**
 * Samples this node's resource usage at a fixed interval, and collects the usage history of all nodes on
 * request. The intervals are numbered, and called steps. Steps follow the monotonic clock, and a node reports
 * the age of its last step instead of a timestamp. A wrong or adjusted wall clock therefore cannot misalign
 * the samples.
 */
import {
  pastStepMs,
  pastSteps,
  type NodePastView,
  type OwnPast,
  type PastUsageRequest,
  type PastUsageQuery,
  type PastUsageView,
} from "../../model/usage/past-usage.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { UsageRings, type Reading } from "./usage-rings.ts";
import { gather, type ListingPorts } from "../fleet/listings.ts";

export interface PastUsagePorts extends ListingPorts {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Limit on the container samples in one response, about 3 MB. The queried nodes get equal shares. */
const responseStepsMax = 600 * pastSteps;

export class PastUsage {
  readonly #ports: PastUsagePorts;
  readonly #read: () => Promise<Reading>;
  readonly #rings = new UsageRings();
  /** The time at which step 0 ended. */
  readonly #origin: number;
  #lastStep = 0;
  #cancel: (() => void) | undefined;
  #isClosed = false;
  #isFailing = false;
  #listener: (reading: Reading | undefined) => void = () => {};

  constructor(ports: PastUsagePorts, read: () => Promise<Reading>) {
    this.#ports = ports;
    this.#read = read;
    this.#origin = ports.clock.now();
    ports.discovery.serve(methods.pastUsage);
    ports.peers.handle(methods.pastUsage, (_from, request) => this.#own(request));
  }

  /** Calls `listener` with each sample, or with undefined if the usage cannot be read. */
  start(listener: (reading: Reading | undefined) => void): void {
    this.#listener = listener;
    void this.#sample();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }

  /**
   * Collects the usage history of the selected nodes. `within` lists the namespaces that the caller may see.
   */
  async gather(query: PastUsageQuery, within?: readonly string[]): Promise<PastUsageView> {
    const { clock, peers } = this.#ports;
    const requestedAtMs = clock.wallMs();
    const { rows, ...page } = await gather(
      this.#ports,
      query.scope === "node" ? { node: peers.self } : query,
      {
        method: methods.pastUsage,
        request: (machines) => requestOf(query, within, Math.max(1, machines)),
        row: ({ id, name }, { ageMs, ...past }): NodePastView => {
          const untilMs = Math.round(requestedAtMs - ageMs);
          return { node: id, nodeName: name, untilMs, stepMs: pastStepMs, ...past };
        },
      },
    );
    return { nodes: rows.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1)), ...page, lacking: [] };
  }

  #own(request: PastUsageRequest): OwnPast {
    const sinceMs = this.#ports.clock.now() - this.#origin;
    // If sampling is overdue, report the missed steps as gaps, so that old samples do not appear to be
    // current.
    const until = Math.max(this.#lastStep, Math.round(sinceMs / pastStepMs) - 1);
    const ageMs = Math.max(0, Math.round(sinceMs - until * pastStepMs));
    return { ageMs, ...this.#rings.read(until, request) };
  }

  async #sample(): Promise<void> {
    const { clock, logger } = this.#ports;
    const reading = await this.#read().catch((error: unknown) => {
      if (!this.#isFailing && !this.#isClosed)
        logger.warn("failed to read resource usage; the usage history will have a gap", {
          error: String(error),
        });
      return undefined;
    });
    if (this.#isClosed) return;
    this.#isFailing = reading === undefined;
    // A late sample is assigned to the nearest step, so the next sample is at least half a step later.
    const step = (this.#lastStep = Math.round((clock.now() - this.#origin) / pastStepMs));
    if (reading !== undefined) this.#rings.record(step, reading);
    this.#cancel = clock.at(this.#origin + (step + 1) * pastStepMs, () => void this.#sample());
    this.#listener(reading);
  }
}

function requestOf(
  { namespace, name, steps = pastSteps, containers = true }: PastUsageQuery,
  within: readonly string[] | undefined,
  machines: number,
): PastUsageRequest {
  if (!containers) return { namespaces: [], steps, containersMax: 0 };
  const namespaces = namespace === undefined ? within : [namespace];
  // Each container counts as at least 30 samples, because the names that identify it also take space in the
  // response.
  const containersMax = Math.ceil(responseStepsMax / Math.max(steps, 30) / machines);
  return {
    ...omitUndefined({ namespaces, name }),
    steps,
    containersMax,
  };
}
