/** The requests of `node upgrade` to the fleet. They are retried, because the client's own agent may be the one that restarts. */
import { AgentUnreachable, CommandFailure, Interrupted } from "../../../../client/failures.ts";
import type { MusterClient } from "../../../../client/muster-client.ts";
import type { FleetViews } from "../../../../client/queries/drain-preview.ts";
import { sleep } from "../../../../client/sleep.ts";
import { formatAge } from "../../../../format/duration.ts";
import type { NetworkView } from "../../../../model/network/network-views.ts";
import { hasCode, ProblemError } from "../../../../model/problems/problem.ts";
import { shortList } from "../../../../model/short-list.ts";
import type { Reporter } from "../root-login.ts";
import { baselineOf, problemsOf, withWorkingReplicas, type Baseline } from "./health.ts";
import { firstAllowance } from "../../../../client/waiting/allowance.ts";
import { PollHistory } from "../../../../client/waiting/poll-history.ts";
import type { WaitOptions } from "../../../../client/waiting/wait.ts";
import { isKnown } from "../../../../model/deployment/listed-deployment.ts";

/** Marks the node whose upgrade has begun, so that a run with other hosts does not take down a second node. */
export const upgradeLabel = "muster-upgrade";

const pollIntervalMs = 1000;
/** The fleet is sampled until enough samples in a row are healthy, or until the limit. */
const baselineSamples = { healthy: 3, kept: 10, max: 20 };
const retriesMax = 30;

export interface Wait {
  /** For how many seconds the fleet must have no problem, and no agent may restart. */
  readonly stableSeconds: number;
  readonly report: Reporter;
  readonly problemsOf: (fleet: FleetViews) => readonly string[];
  /** Runs before each request. A rejection ends the wait. */
  readonly check?: () => Promise<void>;
}

export class Fleet {
  readonly #client: MusterClient;
  readonly #signal: AbortSignal;
  readonly #timeoutMs: number;
  readonly #isTimeoutDefault: boolean;

  constructor(client: MusterClient, { signal, timeoutMs, work }: WaitOptions) {
    this.#client = client;
    this.#signal = signal;
    this.#timeoutMs = timeoutMs;
    this.#isTimeoutDefault = work !== undefined;
  }

  read(): Promise<FleetViews> {
    return this.#retry(() => this.#readOnce());
  }

  network(): Promise<NetworkView> {
    return this.#retry(() => this.#client.network("fleet"));
  }

  async setLabel(node: string, isSet: boolean): Promise<void> {
    const labels = { [upgradeLabel]: isSet ? "unfinished" : null };
    await this.#retry(() => this.#client.changeLabelsAndTaints(node, { labels, taints: {} }));
  }

  /** Returns the fleet's health and its lasting problems. */
  async measure(): Promise<{ readonly baseline: Baseline; readonly problems: readonly string[] }> {
    const samples: FleetViews[] = [];
    for (let healthy = 0; samples.length < baselineSamples.max; await this.#pause()) {
      const sample = await this.read();
      samples.push(sample);
      healthy = problemsOf(sample).length === 0 ? healthy + 1 : 0;
      if (healthy === samples.length ? healthy === baselineSamples.healthy : healthy === baselineSamples.kept)
        break;
    }
    const kept = samples.slice(-baselineSamples.kept);
    return { baseline: baselineOf(kept), problems: [...new Set(kept.flatMap((one) => problemsOf(one)))] };
  }

  async until({ stableSeconds, report, problemsOf, check }: Wait): Promise<FleetViews> {
    let deadline = performance.now() + this.#timeoutMs;
    const polls = new PollHistory();
    let last: FleetViews | undefined;
    let shown = "";
    for (let stable = 0; ; await this.#pause()) {
      await check?.();
      let problems: readonly string[];
      try {
        const fleet = await this.#readOnce();
        const nowMs = performance.now();
        for (const view of fleet.deployments.filter(isKnown)) polls.observe(view, nowMs);
        problems = [...problemsOf(withWorkingReplicas(fleet)), ...restartsBetween(last ?? fleet, fleet)];
        const lacking = fleet.deployments
          .filter(isKnown)
          .filter(({ job, running, desired }) => job === undefined && running < desired);
        if (this.#isTimeoutDefault && firstAllowance(lacking, polls)) deadline = nowMs + this.#timeoutMs;
        last = fleet;
        if (problems.length === 0 && stable++ >= stableSeconds) return fleet;
      } catch (error) {
        if (!isTransient(error)) throw error;
        problems = [error.message];
      }
      if (problems.length === 0) continue;
      stable = 0;
      const state = shortList(problems, 5);
      if (performance.now() > deadline)
        throw new CommandFailure({
          code: "timeout",
          message: `the fleet is not healthy after ${formatAge(this.#timeoutMs)}: ${state}`,
          next: "find the cause with muster ps and muster nodes, and run the command again",
        });
      if (state !== shown) await report(`waiting: ${state}`);
      shown = state;
    }
  }

  async #readOnce(): Promise<FleetViews> {
    const client = this.#client;
    const [nodes, deployments, stores] = await Promise.all([
      client.nodes({}),
      client.deployments(undefined),
      client.stores.list(undefined),
    ]);
    return { nodes, deployments, stores };
  }

  async #retry<T>(request: () => Promise<T>): Promise<T> {
    for (let retries = 0; ; retries++) {
      try {
        return await request();
      } catch (error) {
        if (!isTransient(error) || retries === retriesMax) throw error;
      }
      await this.#pause();
    }
  }

  async #pause(): Promise<void> {
    await sleep(pollIntervalMs, this.#signal);
    if (this.#signal.aborted) throw new Interrupted("interrupted while waiting for the fleet");
  }
}

function restartsBetween(before: FleetViews, after: FleetViews): readonly string[] {
  const lives = new Map(before.nodes.map(({ id, life }) => [id, life]));
  return after.nodes
    .filter(({ id, life }) => (lives.get(id) ?? life) !== life)
    .map(({ name }) => `the agent of ${name} has just started`);
}

function isTransient(error: unknown): error is Error {
  if (hasCode(error, "forbidden") || hasCode(error, "invalid-request")) return false;
  return error instanceof AgentUnreachable || error instanceof ProblemError;
}
