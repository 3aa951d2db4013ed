/** A simulated fleet for jobs, whose command is an exit code and a duration. */
import { expect } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import { jobDefaults, restartOfJob, type JobSpec, type RunView } from "../../src/model/jobs/job.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { StartedTry } from "../checkers/due-times.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

export class Jobs {
  readonly world: World;
  readonly begun: (StartedTry & { readonly job: string; readonly completion: number })[] = [];
  /** The node that receives requests. The default is the first live node. */
  node: SimulatedNode | undefined;
  #requests = 0;

  constructor(seed: number, nodes: number, recoverAfterMs = 20_000) {
    this.world = new World({
      ...{ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults, recoverAfterMs },
      programOf: ([, exitCode, ms]) => ({
        ...waitingProgram,
        output: [{ stream: "stdout", text: "at work" }],
        endsAfterMs: Number(ms),
        exitCode: Number(exitCode),
      }),
      doubles: {
        runtime: (runtime) => ({
          ...runtime,
          create: async (spec) => {
            await runtime.create(spec);
            const reported = (name: string): string =>
              spec.env.find((line) => line.startsWith(`${name}=`))?.slice(name.length + 1) ?? "";
            const dueMs = 1_000 * Number(reported("MUSTER_DUE"));
            this.begun.push({
              job: reported("JOB"),
              dueMs,
              try: Number(reported("MUSTER_TRY")),
              completion: Number(reported("MUSTER_COMPLETION")),
            });
          },
        }),
      },
    });
  }

  get api() {
    return defined((this.node ?? this.world.live[0])?.agent, "an agent").deployments;
  }

  async declare(
    name: string,
    settings: Partial<JobSpec>,
    command: readonly number[],
    more: Partial<DeploymentSpec> = {},
  ): Promise<void> {
    const job = { ...jobDefaults, ...settings };
    const { containers, ...replica } = templateOf("job", 1);
    const container = {
      ...defined(containers[0], "a container"),
      command: command.map(String),
      env: { JOB: name },
    };
    const template = { ...replica, restart: restartOfJob(job), containers: [container] };
    const spec = { namespace: "default", name, replicas: 1, template, job, ...more };
    const declaring = this.api.declare(spec, { requestId: `r${this.#requests++}`, createOnly: false });
    expect(await this.world.settle(declaring, 10_000)).toMatchObject({ ok: true });
  }

  /** Returns the kinds of its problems that need attention, as judged `laterMs` from now. */
  async problems(name: string, laterMs = 0): Promise<string> {
    const response = await this.world.settle(this.api.inspect({ namespace: "default", name }), 10_000);
    if (response?.ok !== true) throw new Error(`${name} cannot be inspected: ${JSON.stringify(response)}`);
    const problems = problemsOf(response.value, { nowMs: this.world.clock.wallMs() + laterMs });
    return problems.flatMap(({ kind, needs }) => (needs === "time" ? [] : kind)).join();
  }

  async runs(name: string): Promise<readonly RunView[]> {
    const response = await this.world.settle(this.api.runs({ namespace: "default", name }), 10_000);
    if (response?.ok !== true)
      throw new Error(`the runs of ${name} are not told: ${JSON.stringify(response)}`);
    return response.value.runs;
  }
}
