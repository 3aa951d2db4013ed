/**
 * A simulated fleet in one process, in virtual time. It runs the production agent on in-memory adapters. The
 * seed determines every event, so a run is exactly reproducible.
 */
import { createHash } from "node:crypto";
import { MemoryRegistry } from "../../src/adapters/images/memory-image-store.ts";
import { MemoryLinkNetwork } from "../../src/adapters/replicated-disks/memory-link.ts";
import { MemoryNetwork, type LinkConditions } from "../../src/adapters/transports/memory-network.ts";
import { containerLabel, promiseLabel } from "../../src/model/container/labels.ts";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import type { PromiseId } from "../../src/model/ids.ts";
import type { DownView } from "../../src/model/views.ts";
import type { LogCode, LogFields, Logger } from "../../src/ports/logger.ts";
import { tokenVariable } from "../../src/node/promises/spec/fencing.ts";
import { AgentRun } from "./agent-run.ts";
import { VirtualClock } from "./virtual-clock.ts";
import { createNode, type SimulatedNode } from "./simulated-node.ts";
import type { WorldOptions } from "./world-options.ts";
import { composeAgent } from "./compose-agent.ts";

export type { SimulatedNode } from "./simulated-node.ts";
export type { Doubles, WorldOptions } from "./world-options.ts";

export const lanLink: LinkConditions = {
  latencyMs: 0.2,
  jitterMs: 0.6,
  loss: 0,
  duplication: 0,
  reordering: 0,
  reorderingMs: 0,
};

/** Returns the conditions of a long-distance link. Each direction takes 45% to 50% of the round trip. */
export function farLink(roundTripMs: number): LinkConditions {
  return { ...lanLink, latencyMs: 0.45 * roundTripMs, jitterMs: 0.05 * roundTripMs };
}

export interface Running {
  readonly node: SimulatedNode;
  readonly promise: PromiseId;
  /** The container's name in its template. */
  readonly container: string;
  readonly deployment: string;
  readonly replica: number;
  /** The fencing token, if the instance runs under a lease. */
  readonly token: number | undefined;
}

export class World {
  readonly clock = new VirtualClock();
  readonly rng: Rng;
  readonly options: WorldOptions;
  readonly net: MemoryNetwork;
  /** The links of replicated volumes, which follow the partitions of `net`. */
  readonly diskLinks: MemoryLinkNetwork;
  readonly registry = new MemoryRegistry();
  readonly nodes: SimulatedNode[] = [];
  readonly #hash = createHash("sha256");
  #events = 0;
  /** Numbers the invites of all nodes. */
  invitesMade = 0;
  readonly failures: string[] = [];
  /** The faults and features that have taken effect, for the check of coverage. */
  readonly occurred = new Set<string>();
  readonly #coded: LogFields[] = [];
  /** Probability that a container probe fails. */
  sickness = 0;
  /** Probability that a runtime operation fails. */
  runtimeFailures: number;
  /** Called after every event. */
  afterEvent: () => void = () => {};
  /** Called after each sync of a node's database. */
  readonly syncListeners: ((node: SimulatedNode) => void)[] = [];
  /** Called for each line with a `logCode` or a `warning`. */
  readonly logListeners: ((node: SimulatedNode, fields: LogFields) => void)[] = [];

  constructor(options: WorldOptions) {
    this.options = options;
    this.runtimeFailures = options.runtimeFailures;
    this.rng = createRng(options.seed);
    this.net = new MemoryNetwork(
      { clock: this.clock, rng: createRng(options.seed ^ 0x9e3779b9) },
      { link: options.link },
    );
    this.diskLinks = new MemoryLinkNetwork(
      { clock: this.clock, rng: createRng(options.seed ^ 0x51ed270b) },
      (from, to) => this.net.isCut(from, to),
    );
    for (const name of ["web", "job"])
      this.registry.publish(name, {
        entrypoint: [`/${name}`],
        command: [],
        env: [],
        workingDirectory: "/",
        user: "",
      });
    for (let index = 1; index <= options.nodes; index++) this.nodes.push(createNode(this, index));
    for (const index of options.behindNat ?? []) this.setNat(this.node(index), true);
  }

  /** Puts the machine behind a NAT router, or forwards its port. */
  setNat(node: SimulatedNode, isBehindNat: boolean): void {
    this.net.setNat({ id: node.id, machine: node.host }, isBehindNat);
  }

  node(index: number): SimulatedNode {
    return defined(this.nodes[index - 1], `node ${index}`);
  }

  /** Adds a new machine, without starting its agent. */
  addNode(): SimulatedNode {
    const node = createNode(this, this.nodes.length + 1);
    this.nodes.push(node);
    return node;
  }

  /** Adds a clone of a node, with a copy of its disk and its own address. The clone is not started. */
  addCloneOf(node: SimulatedNode): SimulatedNode {
    const index = this.nodes.length + 1;
    const copy = { ...createNode(this, index), id: node.id, host: `${node.id}/${index}` };
    copy.disk.restore(node.disk.image());
    this.nodes.push(copy);
    return copy;
  }

  /** The nodes with a running agent. */
  get live(): readonly SimulatedNode[] {
    return this.nodes.filter(({ agent }) => agent !== undefined);
  }

  /** Bootstraps the fleet by starting every node. */
  async boot(): Promise<void> {
    for (const node of this.nodes) await this.startAgent(node);
    await this.run(1_500);
  }

  async startAgent(node: SimulatedNode): Promise<void> {
    const life = new AgentRun();
    node.life = life;
    node.isPowered = true;
    node.disks.isPowered = true;
    const agent = composeAgent(this, node, this.#logger(node));
    node.agent = agent;
    this.trace(`start ${node.name} ${node.id}`);
    const isUp = await this.settle(
      agent.start().then(() => true),
      10_000,
    );
    if (isUp !== true && !life.isOver) this.failures.push(`${node.name} did not start`);
  }

  /** Cuts the machine's power. The agent and containers die without notice, and the disk is kept. */
  powerOff(node: SimulatedNode): void {
    this.trace(`power-off ${node.name}`);
    this.net.powerOff(node.host);
    this.#endAgentRun(node);
    node.machine.losePower();
    node.disks.losePower();
    node.remoteVolumes.mounted.clear();
    node.guard.losePower();
    node.network.losePower();
    node.routes.clear();
    node.isPowered = false;
  }

  /**
   * Pauses the agent for `forMs`, as a debugger or CPU starvation would. All queued inputs arrive when it
   * resumes.
   */
  stopAgent(node: SimulatedNode, forMs: number): void {
    const { life } = node;
    this.trace(`stop ${node.name} for ${forMs}`);
    life.stop();
    this.clock.at(this.clock.now() + forMs, () => {
      if (!life.isOver) this.trace(`continue ${node.name}`);
      life.resume();
    });
  }

  /** Makes the node leave permanently, like `muster down`. The node stays if a deployment needs that node. */
  leave(node: SimulatedNode): void {
    const { agent, life } = node;
    if (agent === undefined) return;
    this.trace(`down ${node.name}`);
    agent.fleet.down({ keep: false, force: false }).then(
      () => {
        if (life.isOver) return;
        this.trace(`gone ${node.name}`);
        node.isGone = true;
        this.net.powerOff(node.host);
        this.#endAgentRun(node);
      },
      (error: unknown) => {
        if (error instanceof ProblemError) this.trace(`stays ${node.name}: ${error.message}`);
        else this.failures.push(`${node.name} did not leave: ${String(error)}`);
      },
    );
  }

  /** Shuts the machine down like `poweroff`. Resolves when it is off, unless another fault ends the agent first. */
  async shutDown(node: SimulatedNode): Promise<void> {
    const { agent, life } = node;
    this.trace(`shut-down ${node.name}`);
    await agent?.fleet.down({ keep: false, force: false, halt: true });
    if (!life.isOver) this.powerOff(node);
  }

  /** Stops the agent as SIGTERM does. Its containers keep running. */
  async stopForRestart(node: SimulatedNode): Promise<DownView | undefined> {
    const { agent, life } = node;
    this.trace(`stop-for-restart ${node.name}`);
    const response = await agent?.fleet.down({ keep: true, force: false });
    if (!life.isOver) this.killAgent(node);
    return response;
  }

  /** Destroys the machine and its disk permanently. */
  destroy(node: SimulatedNode): void {
    this.trace(`destroy ${node.name}`);
    this.powerOff(node);
    node.isGone = true;
  }

  /** Kills only the agent. Its containers keep running. */
  killAgent(node: SimulatedNode): void {
    this.trace(`kill-agent ${node.name}`);
    this.net.crashAgent(node.host);
    this.#endAgentRun(node);
  }

  /** Returns the running containers of all powered nodes. */
  running(): readonly Running[] {
    const all: Running[] = [];
    for (const node of this.nodes) {
      if (!node.isPowered) continue;
      for (const { spec, status } of node.machine.all()) {
        if (status.phase !== "running") continue;
        all.push({
          node,
          promise: spec.labels[promiseLabel] ?? "",
          container: spec.labels[containerLabel] ?? "",
          deployment: spec.labels["muster.deployment"] ?? "",
          replica: Number(spec.labels["muster.replica"]),
          token: tokenOf(spec.env),
        });
      }
    }
    return all;
  }

  /** Lets virtual time pass. */
  async run(milliseconds: number): Promise<void> {
    const until = this.clock.now() + milliseconds;
    for (;;) {
      const isMore = this.clock.advance(until);
      await (isMore ? drainMicrotasks() : drain());
      this.afterEvent();
      if (!isMore) return;
      this.#events += 1;
    }
  }

  /**
   * Advances all clocks at once, so that long timers expire with their production values. To the agents, a skip
   * looks like a pause of the whole fleet.
   */
  skip(milliseconds: number): void {
    this.trace(`skip ${milliseconds}`);
    this.clock.skip(milliseconds);
  }

  /** Advances time until the condition holds. Returns false on timeout. */
  async until(condition: () => boolean, limitMs: number, stepMs = 20): Promise<boolean> {
    const end = this.clock.now() + limitMs;
    while (this.clock.now() < end) {
      if (condition()) return true;
      await this.run(Math.min(stepMs, end - this.clock.now()));
    }
    return condition();
  }

  /** Advances time until the promise resolves, and returns its value, or undefined on timeout. */
  async settle<T>(promise: Promise<T>, limitMs: number): Promise<T | undefined> {
    let result: { readonly value: T } | undefined;
    promise.then(
      (value) => (result = { value }),
      (error: unknown) => this.failures.push(`a request threw: ${String(error)}`),
    );
    await this.until(() => result !== undefined, limitMs, 1);
    return result?.value;
  }

  trace(line: string): void {
    const stamped = `${this.clock.now().toFixed(3)} ${line}`;
    this.#hash.update(stamped);
    this.options.trace?.(stamped);
  }

  /** Returns the fields of the lines that any agent has logged with this code. */
  logged(code: LogCode): readonly LogFields[] {
    return this.#coded.filter(({ logCode }) => logCode === code);
  }

  /** A hash of the whole trace. Equal seeds give equal hashes. */
  get traceHash(): string {
    return this.#hash.copy().digest("hex").slice(0, 16);
  }

  get events(): number {
    return this.#events;
  }

  async close(): Promise<void> {
    for (const node of this.live) {
      this.net.powerOff(node.host);
      this.#endAgentRun(node);
    }
    await drain();
  }

  #endAgentRun(node: SimulatedNode): void {
    node.life.end();
    node.questions.detach();
    node.store?.crash();
    node.agent = undefined;
    node.store = undefined;
  }

  #logger(node: SimulatedNode): Logger {
    const life = node.life;
    const write = (level: string, message: string, fields: LogFields = {}): void => {
      if (life.isOver) return;
      this.trace(`${node.name} ${level} ${message} ${JSON.stringify(fields)}`);
      if ((fields.logCode ?? fields.warning) === undefined) return;
      if (fields.logCode !== undefined) this.#coded.push(fields);
      for (const listener of this.logListeners) listener(node, fields);
      // A rejection means that a sender produced a value outside the bounds of its schema.
      if (fields.logCode === "internal-error" || fields.logCode === "message-rejected")
        this.failures.push(`${node.name}: ${message}: ${JSON.stringify(fields)}`);
    };
    const logger: Logger = {
      error: (message, fields) => write("error", message, fields),
      warn: (message, fields) => write("warn", message, fields),
      info: (message, fields) => write("info", message, fields),
      debug: (message, fields) => write("debug", message, fields),
      child: () => logger,
    };
    return logger;
  }
}

function tokenOf(env: readonly string[]): number | undefined {
  const line = env.find((one) => one.startsWith(`${tokenVariable}=`));
  return line === undefined ? undefined : Number(line.slice(tokenVariable.length + 1));
}

/**
 * Resolves when the microtask queue is empty. Unlike `drain`, it needs no event loop iteration and no system
 * call.
 */
function drainMicrotasks(): Promise<void> {
  return new Promise<void>((resolve) => process.nextTick(resolve));
}

/**
 * Resolves after one iteration of the event loop, so that real I/O and the test runner's timers also make
 * progress.
 */
async function drain(): Promise<void> {
  await new Promise<void>((resolve) => setImmediate(resolve));
}
