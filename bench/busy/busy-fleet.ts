/** A lab of three whose services each have two replicas, a published port and two HTTP probes. */
import { allPids, argumentsOf, innerPid, isAlive, parentOf } from "../../src/lab/processes.ts";
import { defined } from "../../src/model/assert.ts";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { labOfThree, unlessInterrupted } from "../node/lab.ts";
import { cpuMsOf, cpuShare } from "../node/measure.ts";

export interface Starts {
  readonly replicas: number;
  readonly seconds: number;
  /** The CPU time of all agents, without their child processes, divided by `replicas`. */
  readonly cpuMs: number;
}

const server = "trap 'exit 0' TERM; echo ok >/index.html; httpd -f -p 80 -h / & wait $!";
const probe = { http: "80/", period: "5s" };
const pollMs = 100;
const timeoutMs = 300_000;

export class BusyFleet implements AsyncDisposable {
  readonly #fleet: Fleet;
  readonly #names: readonly string[];

  private constructor(fleet: Fleet, services: number) {
    this.#fleet = fleet;
    this.#names = Array.from({ length: services }, (_, index) => `s${index}`);
  }

  static async up(binary: string, services: number): Promise<BusyFleet> {
    return new BusyFleet(await labOfThree("busy", binary, { productionTimers: true }), services);
  }

  /** Creates all services with one `muster apply`. */
  apply(livenessPath = "/"): Promise<Starts> {
    const fleet = this.#fleet;
    const manifests = this.#names.map((name, index) =>
      JSON.stringify({
        name,
        image: fleet.image,
        replicas: 2,
        command: ["/bin/sh", "-c", server, fleet.name],
        ports: [`${20_000 + index}:80`],
        probes: { readiness: probe, liveness: { ...probe, http: `80${livenessPath}` } },
      }),
    );
    return this.#measureStarts(2 * this.#names.length, fleet.machines, async () => {
      const { code, errors } = await fleet.withInput("n1", manifests.join("\n---\n"), "apply", "-f", "-");
      if (code !== 0) throw new Error(`muster apply failed: ${errors}`);
    });
  }

  /** Returns the mean CPU usage of an agent, as a percentage of one core. */
  async steadyCpu(seconds: number): Promise<number> {
    const { machines } = this.#fleet;
    return (await cpuShare(this.#agents(machines), seconds)) / machines.length;
  }

  /** Cuts the power of the busier of the two machines that did not receive the manifests. */
  failOver(): Promise<Starts> {
    const containers = this.#names.flatMap((name) => this.#fleet.containers(name));
    const countOn = (name: string): number => containers.filter(({ machine }) => machine === name).length;
    const [victim, survivor] =
      countOn("n2") > countOn("n3") ? (["n2", "n3"] as const) : (["n3", "n2"] as const);
    return this.#measureStarts(countOn(victim), ["n1", survivor], () => this.#fleet.lab("kill", victim));
  }

  /** Returns the OCI bundle of a running replica, from the arguments of its conmon. */
  bundle(): string {
    const replica = defined(
      allPids().find((pid) => this.#isReplica(pid)),
      "a running replica",
    );
    const words = argumentsOf(defined(parentOf(replica), "conmon")) ?? [];
    return defined(/--bundle[=\0]([^\0]+)/.exec(words.join("\0"))?.[1], "conmon's bundle");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#fleet.down();
  }

  #agents(machines: readonly string[]): readonly number[] {
    return machines.flatMap((machine) => this.#fleet.agentPids(machine));
  }

  #isReplica(pid: number): boolean {
    return argumentsOf(pid)?.at(-1) === this.#fleet.name && innerPid(pid) === 1;
  }

  /** Measures from the call of `cause` until that many new replicas run, according to the kernel. */
  async #measureStarts(
    replicas: number,
    machines: readonly string[],
    cause: () => Promise<unknown>,
  ): Promise<Starts> {
    const agents = this.#agents(machines);
    let known = new Set(allPids());
    const [startMs, cpuBefore] = [performance.now(), cpuMsOf(agents)];
    await cause();
    const started: number[] = [];
    while (started.length < replicas || started.filter(isAlive).length < replicas) {
      if (performance.now() > startMs + timeoutMs)
        throw new Error(`only ${started.length} of ${replicas} replicas started`);
      await unlessInterrupted(Bun.sleep(pollMs));
      // Reading every process in every poll would slow the fleet down.
      const current = new Set(allPids());
      known = known.intersection(current);
      for (const pid of current.difference(known)) {
        const isReplica = this.#isReplica(pid);
        if (isReplica) started.push(pid);
        if (isReplica || argumentsOf(pid)?.[0] === "httpd") known.add(pid);
      }
    }
    const seconds = (performance.now() - startMs) / 1_000;
    return { replicas, seconds, cpuMs: (cpuMsOf(agents) - cpuBefore) / replicas };
  }
}
