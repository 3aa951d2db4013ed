/** A simulated fleet with a database and a job with one try, whose start the test can hold at each step. */
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, type RunView } from "../../src/model/jobs/job.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { checkSingleTry } from "../checkers/job-tries.ts";
import { ask } from "../storage/copy-commands.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "../storage/one-volume.ts";
import { held, plain, volume } from "../storage/shared-copies-harness.ts";
import type { Doubles, SimulatedNode } from "../world/world.ts";

/** The award on its way to the node, the node's responses and reports, or the creation of the container. */
export type Step = "award" | "response" | "create";

export const jobKey = { ...key, name: "nightly" };

const layouts = {
  "no volume": { services: [plainSpec([])], mounts: [] },
  plain: { services: [plainSpec([plain])], mounts: [plain] },
  guest: { services: [replicatedSpec()], mounts: [{ ...data, from: key.name }] },
  "shared replicated": { services: [volume(), plainSpec([held()])], mounts: [held()] },
};
export type Layout = keyof typeof layouts;

export interface Setup {
  readonly layout: Layout;
  readonly guarantee?: "exclusive" | undefined;
  readonly seed?: number;
}

export class JobFleet {
  readonly layout: Layout;
  readonly job: DeploymentSpec;
  fleet!: OneVolume;
  /** The node of the latest try. With the default seed it is not the leader, so awards and reports cross the network. */
  node!: SimulatedNode;
  workMs = 300;
  starts = 0;
  #successes = 0;
  #hold: { readonly step: Step; readonly waiting: { isAward: boolean; resume: () => void }[] } | undefined;

  private constructor({ layout, guarantee }: Setup) {
    this.layout = layout;
    this.job = {
      ...jobKey,
      replicas: 1,
      template: singleContainer({ image: "job", mounts: layouts[layout].mounts }, { restart: "never" }),
      job: { ...jobDefaults, schedule: "@yearly", tries: 1 },
      ...(guarantee && { guarantee }),
    };
  }

  /** Starts the services, of which one is `db`, and runs the job once. */
  static async start(setup: Setup): Promise<JobFleet> {
    const rig = new JobFleet(setup);
    const fleet = await OneVolume.empty({
      seed: setup.seed ?? 1,
      nodes: 4,
      doubles: rig.#doubles(),
      programOf: ([name]) => ({ ...waitingProgram, endsAfterMs: name === "/job" ? rig.workMs : undefined }),
    });
    rig.fleet = fleet;
    const { world } = fleet;
    // The first node receives all requests, and so leads all deployments.
    await fleet.request((agent) => agent.fleet.availabilities.set("n1", "cordoned"));
    await world.run(1_000);
    for (const spec of layouts[setup.layout].services) await fleet.declare(spec);
    await fleet.until("the database", () => fleet.replica !== undefined);
    await fleet.request((agent) => agent.fleet.availabilities.set("n1", "open"));
    await world.run(10_000);
    await fleet.declare(rig.job);
    if (setup.layout === "no volume")
      await fleet.request((agent) => agent.fleet.availabilities.set("n1", "cordoned"));
    await rig.beginRun();
    assert((await rig.faults()).length === 0, "the first run succeeds");
    rig.starts = rig.#successes = 0;
    return rig;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.fleet[Symbol.asyncDispose]();
  }

  beginRun(): Promise<void> {
    return this.fleet.request((agent, options) =>
      agent.deployments.steerRun(jobKey, { kind: "begin-run" }, options),
    );
  }

  /**
   * Begins a run, and waits until its try has reached the step. The returned function lets the try continue. With
   * `awards first`, the newest response to an award overtakes all other messages.
   */
  async beginRunUntil(step: Step, begin = () => this.beginRun()): Promise<(order?: "awards first") => void> {
    const waiting: { isAward: boolean; resume: () => void }[] = [];
    this.#hold = { step, waiting };
    await begin();
    await this.fleet.until(`the step ${step}`, () => waiting.length > 0);
    const { clock } = this.fleet.world;
    const resumeAll = (): void => {
      this.#hold = undefined;
      for (const one of waiting) one.resume();
    };
    return (order) => {
      if (order === undefined) return resumeAll();
      waiting.findLast(({ isAward }) => isAward)?.resume();
      clock.at(clock.now() + 500, resumeAll);
    };
  }

  async runs(): Promise<readonly RunView[]> {
    const response = await ask(this.fleet, (agent) => agent.deployments.runs(jobKey));
    return response.ok ? response.value.runs : [];
  }

  /** Waits for the end of the newest run and for any late start, and checks that run. */
  async faults(): Promise<readonly string[]> {
    const isOver = async (): Promise<boolean> =>
      !["working", "waiting", undefined].includes((await this.runs())[0]?.result);
    await this.fleet.until("the end of the run", isOver, 180_000);
    await this.fleet.world.run(5_000);
    const run = defined((await this.runs())[0], "a run");
    return checkSingleTry(run, { starts: this.starts, successes: this.#successes });
  }

  async #pass(step: Step, isAward = false): Promise<void> {
    const hold = this.#hold;
    if (hold?.step === step) await new Promise<void>((resume) => hold.waiting.push({ isAward, resume }));
  }

  #doubles(): Doubles {
    const isOfJob = (id: string, node: SimulatedNode): boolean =>
      node.machine.get(id)?.spec.labels["muster.deployment"]?.endsWith(jobKey.name) === true;
    const signalled = new Set<string>();
    const names = (payload: Uint8Array, text: string): boolean => Buffer.from(payload).includes(text);
    return {
      transport: (real, node) => {
        const call = real.call.bind(real);
        const { life } = node;
        real.call = async (to, method, payload, options) => {
          const isAward = method === methods.award.name && names(payload, jobKey.name);
          if (isAward)
            this.node = defined(
              this.fleet.world.nodes.find(({ id }) => id === to.id),
              "the node",
            );
          if (isAward) await this.#pass("award");
          if (method === methods.report.name && node === this.node) await this.#pass("response");
          const response = await life
            .within(Promise.resolve())
            .then(() => call(to, method, payload, options));
          if (isAward) await this.#pass("response", true);
          return response;
        };
        return real;
      },
      runtime: (runtime, node) => ({
        ...runtime,
        create: async (spec, signal) => {
          if (spec.labels["muster.deployment"]?.endsWith(jobKey.name) === true) await this.#pass("create");
          await runtime.create(spec, signal);
        },
        signal: (id, signal) => {
          signalled.add(id);
          return runtime.signal(id, signal);
        },
        start: async (id) => {
          await runtime.start(id);
          if (!isOfJob(id, node)) return;
          this.node = node;
          this.starts += 1;
          const { clock } = this.fleet.world;
          clock.at(clock.now() + this.workMs - 1, () => {
            if (node.machine.get(id)?.status.phase === "running" && !signalled.has(id)) this.#successes += 1;
          });
        },
      }),
    };
  }
}
