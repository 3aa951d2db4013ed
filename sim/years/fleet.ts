/** A simulated fleet that lives for years, and the problems that its checkers have found. */
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import type { Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { refused, type Outcome } from "../../src/model/outcome.ts";
import { ProblemError, type Problem } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { ExclusiveChecker } from "../checkers/exclusive.ts";
import type { StormSummary } from "../workloads/storm.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";
import { day, minute } from "./time.ts";

export type Response<T = unknown> = Outcome<T, Problem>;
export type Request<T = unknown> = (
  agent: Agent,
  options: { readonly requestId: string },
) => Promise<Response<T>>;

export type RunOptions = Pick<WorldOptions, "seed" | "trace" | "doubles">;

interface FleetOptions extends RunOptions {
  readonly nodes: number;
  /** Lowers the limit on tombstones so far that a machine which is away misses evictions. */
  readonly evictsTombstones: boolean;
}

const fewTombstones = 3;
/** Longer than the five minutes for which a node that has just started postpones a recovery. */
const patienceMs = 7 * minute;
const responseMs = 2 * minute;

export class Fleet implements AsyncDisposable {
  readonly world: World;
  readonly rng: Rng;
  readonly exclusive: ExclusiveChecker;
  readonly evictsTombstones: boolean;
  readonly problems: string[] = [];
  /** The machines on the smaller side of a partition. */
  cutOff: readonly SimulatedNode[] = [];
  /** A schedule repeats no due time after a clock is set back by up to three hours, and so waits until this time. */
  schedulesWaitUntil = 0;
  acknowledged = 0;
  readonly #directoryDefaults = { ...directoryDefaults };
  #requests = 0;
  #hasStartedContainer = false;

  constructor({ evictsTombstones, ...options }: FleetOptions) {
    this.evictsTombstones = evictsTombstones;
    if (evictsTombstones) Object.assign(directoryDefaults, { tombstonesMax: fewTombstones });
    this.rng = randomStream(options.seed, "years");
    this.world = new World({
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      recoverAfterMs: 5_000,
      ...options,
      doubles: { ...options.doubles, runtime: (real) => this.#observed(real) },
    });
    this.exclusive = new ExclusiveChecker(this.world);
    // Only the start of a container can violate these invariants, and a check after every event is slow.
    this.world.afterEvent = () => {
      if (this.#hasStartedContainer) this.exclusive.check();
      this.#hasStartedContainer = false;
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
    Object.assign(directoryDefaults, this.#directoryDefaults);
  }

  summary(counts: Pick<StormSummary, "faults" | "convergedMs">): StormSummary {
    const { options, failures, occurred, traceHash } = this.world;
    return {
      ...counts,
      seed: options.seed,
      nodes: options.nodes,
      problems: [...this.problems, ...this.exclusive.violations, ...failures],
      occurred: [...occurred, ...(this.evictsTombstones ? ["evictions"] : [])].toSorted(),
      acknowledged: this.acknowledged,
      traceHash,
    };
  }

  get now(): number {
    return this.world.clock.now();
  }

  /** The machines that are up, or will return. */
  get members(): readonly SimulatedNode[] {
    return this.world.nodes.filter(({ isGone }) => !isGone);
  }

  /** The machines that are up and not cut off. Together, they know of every earlier request to this side. */
  get mainSide(): readonly SimulatedNode[] {
    return this.world.live.filter((node) => !this.cutOff.includes(node));
  }

  get isWhole(): boolean {
    return this.mainSide.length === this.members.length;
  }

  get hasRightClocks(): boolean {
    return this.members.every(({ skewMs }) => skewMs === 0);
  }

  pick<T>(items: readonly T[]): T {
    return defined(pick(this.rng, items), "an item");
  }

  /** Returns true once in `times` calls, on average. */
  oneIn(times: number): boolean {
    return this.rng.int(times) === 0;
  }

  fail(problem: string): void {
    this.world.trace(`PROBLEM ${problem}`);
    this.problems.push(`${problem} (day ${(this.now / day).toFixed(1)})`);
  }

  /** Sends a request to the node's agent, and lets time pass until the response. */
  async ask<T>(node: SimulatedNode, request: Request<T>): Promise<Response<T>> {
    let response: Response<T> | undefined;
    request(defined(node.agent, "an agent"), { requestId: `r${++this.#requests}` }).then(
      (outcome) => (response = outcome),
      (error: unknown) => {
        if (!(error instanceof ProblemError)) this.fail(`a request to ${node.name} threw: ${String(error)}`);
        response = refused(
          error instanceof ProblemError ? error.problem : { code: "internal", message: String(error) },
        );
      },
    );
    await this.world.until(() => response !== undefined, responseMs, 10);
    return (
      response ??
      refused({ code: "unreachable", message: `${node.name} does not respond`, isOutcomeUnknown: true })
    );
  }

  /** Repeats `check` until it finds no problem. Fails with a problem that lasts, and then returns false. */
  async eventually(
    check: () => Promise<string | undefined> | string | undefined,
    limitMs = patienceMs,
  ): Promise<boolean> {
    const end = this.now + limitMs;
    for (let pauseMs = 1_000; ; pauseMs = Math.min(2 * pauseMs, 10_000)) {
      const problem = await check();
      if (problem === undefined) return true;
      if (this.now >= end) {
        this.fail(problem);
        return false;
      }
      this.world.trace(`waiting: ${problem}`);
      await this.world.run(pauseMs);
    }
  }

  #observed(runtime: ContainerRuntime): ContainerRuntime {
    const start = async (id: string): Promise<void> => {
      await runtime.start(id);
      this.#hasStartedContainer = true;
    };
    return { ...runtime, start };
  }
}
