/**
 * Releases of three chained deployments, with leader failures and partitions. No process may start before the
 * same release of its dependency has reached its condition.
 */
import { expect, test } from "bun:test";
import { waitingProgram, type MemoryProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { jobDefaults } from "../../src/model/jobs/job.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { AwaitedVersions } from "../../src/model/deployment/update-order.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const chain = ["migrate", "web", "worker"] as const;
type Name = (typeof chain)[number];
const migrationMs = 2_000;
const broken = 3;

/**
 * Without `isJob`, the migration is a deployment that exits, as manifests written without jobs declare it.
 */
function specOf(name: Name, release: number, isJob: boolean): DeploymentSpec {
  const container = { image: "web", command: [name, `${release}`] };
  const restart = name !== "migrate" ? "always" : release === broken ? "never" : "on-failure";
  const template = singleContainer(container, { stopTimeoutMs: 1_000, restart });
  const spec = { namespace: "default", name, replicas: name === "web" ? 2 : 1, template };
  const job = release === broken ? { ...jobDefaults, tries: 1 } : jobDefaults;
  if (name === "migrate") return isJob ? { ...spec, job } : spec;
  return { ...spec, after: name === "web" ? { "default/migrate": "ended" } : { "default/web": "ready" } };
}

/** Records each process start, independently of what the agents report. */
class Starts {
  readonly early: string[] = [];
  readonly #firstAt = new Map<string, number>();

  program([, name, release]: readonly string[], now: number): MemoryProgram {
    const own = `${name} ${release}`;
    if (!this.#firstAt.has(own)) this.#firstAt.set(own, now);
    const isBroken = Number(release) === broken;
    if (name === "migrate")
      return { ...waitingProgram, endsAfterMs: migrationMs, exitCode: isBroken ? 9 : 0 };
    const [other, takesMs] = name === "web" ? ["migrate", migrationMs] : ["web", 0];
    if (isBroken || now < (this.#firstAt.get(`${other} ${release}`) ?? Infinity) + takesMs)
      this.early.push(own);
    return waitingProgram;
  }
}

test.each(seeds(1, 40))(
  "seed %d: each release waits for its migration, and the broken release never starts",
  async (seed) => {
    const rng = createRng(seed);
    const starts = new Starts();
    const world: World = new World({
      ...{ seed, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults },
      programOf: (args) => starts.program(args, world.clock.now()),
    });
    let victim: SimulatedNode | undefined;
    const ask = async <T>(
      request: (
        agent: NonNullable<SimulatedNode["agent"]>,
      ) => Promise<{ ok: true; value: T } | { ok: false }>,
    ): Promise<T> => {
      for (let attempt = 0; attempt < 80; attempt += 1) {
        const agent = defined(world.live.find((node) => node !== victim)?.agent, "an agent");
        const response = await world.settle(request(agent), 5_000);
        if (response?.ok === true) return response.value;
        await world.run(250);
      }
      throw new Error("no node responds");
    };
    const view = (name: Name) => ask((agent) => agent.deployments.inspect({ namespace: "default", name }));
    const harm = async (name: Name): Promise<void> => {
      const { steward: leader } = await view(name);
      const node = world.nodes.find(({ id }) => id === leader);
      if (node === undefined) return;
      victim = node;
      const how = rng.int(3);
      if (how === 0) world.powerOff(node);
      else if (how === 1) world.killAgent(node);
      else for (const other of world.nodes) if (other !== node) world.net.cut(node.id, other.id);
    };
    try {
      await world.boot();
      for (let release = 1; release <= 4; release += 1) {
        const harmAfter = rng.int(chain.length);
        let afterVersions: AwaitedVersions = {};
        for (const [at, name] of chain.entries()) {
          const options = { requestId: `${name}-${release}`, createOnly: false, afterVersions };
          const { templateHash, epoch, index } = await ask((agent) =>
            agent.deployments.declare(specOf(name, release, seed % 4 !== 0), options),
          );
          afterVersions = { [`default/${name}`]: { templateHash, epoch, index } };
          if (at !== harmAfter) continue;
          await world.run(rng.int(rng.int(2) === 0 ? 50 : 3_000));
          await harm(chain[rng.int(at + 1)] ?? name);
        }
        await world.run(rng.int(8_000));
        world.net.healAll();
        if (victim !== undefined && victim.agent === undefined) await world.startAgent(victim);
        victim = undefined;
        const serving = release === broken ? release - 1 : release;
        const isOver = async (name: Name): Promise<boolean> => {
          const { spec, replicas, templateHash, running, desired, heldUpdate, rollout } = await view(name);
          const isComplete =
            running === desired && replicas.every((one) => one.templateHash === templateHash);
          const isAcknowledged =
            release !== broken || rollout?.failure?.cause.includes("default/migrate") === true;
          const runs = spec.template.containers[0]?.command?.[1] === `${serving}`;
          return isComplete && isAcknowledged && runs && heldUpdate === undefined;
        };
        for (let polls = 0; !((await isOver("worker")) && (await isOver("web"))); polls += 1) {
          expect(polls, `release ${release} comes to its end`).toBeLessThan(120);
          await world.run(1_000);
        }
      }
      expect(starts.early).toEqual([]);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);
