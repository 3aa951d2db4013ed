/** The lab in which a release stores a fleet, and in which the current build reopens it. */
import { mkdtemp, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as v from "valibot";
import { labName, mustRun, run } from "../e2e/binary.ts";
import { notYet, waitFor } from "../wait-for.ts";
import type { Release } from "./releases.ts";

export const machines = ["n1", "n2", "n3"] as const;
export type Machine = (typeof machines)[number];

const replicaSchema = v.object({
  replica: v.number(),
  promise: v.string(),
  nodeName: v.string(),
  phase: v.string(),
  ready: v.boolean(),
});
const deploymentsSchema = v.array(
  v.object({
    namespace: v.string(),
    name: v.string(),
    spec: v.looseObject({ replicas: v.number(), job: v.optional(v.unknown()) }),
    templateHash: v.string(),
    replicas: v.array(replicaSchema),
    freshness: v.object({ source: v.string() }),
  }),
);
type Deployments = v.InferOutput<typeof deploymentsSchema>;

const nodesSchema = v.array(
  v.object({ id: v.string(), name: v.string(), labels: v.unknown(), taints: v.optional(v.unknown()) }),
);
const runsSchema = v.object({ runs: v.array(v.looseObject({ number: v.number() })) });
const volumesSchema = v.array(
  v.object({ name: v.optional(v.string()), volume: v.string(), node: v.string() }),
);
const releasesSchema = v.array(v.object({ number: v.number(), atMs: v.number(), changed: v.unknown() }));
const identitiesSchema = v.array(
  v.object({ namespace: v.string(), volume: v.string(), identity: v.optional(v.string()) }),
);
const changesSchema = v.array(v.object({ changes: v.unknown() }));
const eventSchema = v.object({ kind: v.string(), index: v.number() });
const chainedEventSchema = v.object({ number: v.number(), hash: v.string() });

export class Lab {
  readonly #program: string;
  /** Contains one data directory per machine, named after it. */
  readonly directory: string;

  private constructor(program: string, directory: string) {
    this.#program = program;
    this.directory = directory;
  }

  /** Starts a lab whose agents and commands run `program`. The caller must forget any further machines. */
  static async up(program: string, furtherMachines = 0): Promise<Lab> {
    const lab = new Lab(program, join(await mkdtemp(join(tmpdir(), "muster-stored-")), "lab"));
    await lab.#lab("down");
    await lab.#lab("up", String(machines.length + furtherMachines));
    return lab;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#lab("down");
    await rm(join(this.directory, ".."), { recursive: true, force: true });
  }

  /** Removes a machine for good, which changes the fleet's keys. */
  async forget(machine: string): Promise<void> {
    await this.#lab("kill", machine);
    await waitFor(`${machine} is forgotten`, () =>
      this.on("n1", "node", "forget", machine, "--yes").catch((error: unknown) => notYet(String(error))),
    );
  }

  async powerOff(): Promise<void> {
    await Promise.all(machines.map((machine) => this.#lab("kill", machine)));
  }

  async powerOn(): Promise<void> {
    const busybox = await realpath(Bun.which("busybox") ?? "");
    const isUnpacked = busybox !== (await realpath("/bin/busybox"));
    await Promise.all(
      machines.map(async (machine) => {
        await this.#lab("start", machine);
        // The stored specs mount the machine's /bin/busybox, and their containers restart until it is static.
        if (isUnpacked) await this.#lab("exec", machine, "--", "mount", "--bind", busybox, "/bin/busybox");
      }),
    );
  }

  socketPath(machine: Machine): string {
    return join(this.directory, machine, "muster.sock");
  }

  /** Runs a command and returns its stdout. Rejects on a non-zero exit code. */
  on(machine: Machine, ...words: readonly string[]): Promise<string> {
    return mustRun([this.#program, ...words], { MUSTER_SOCKET: this.socketPath(machine) });
  }

  /** Like `on`, with a value on stdin. */
  async withInput(input: string, ...words: readonly string[]): Promise<void> {
    const { code, errors } = await run(
      [this.#program, ...words],
      { MUSTER_SOCKET: this.socketPath("n1") },
      input,
    );
    if (code !== 0) throw new Error(`${words.join(" ")}: exit code ${code}\n${errors}`);
  }

  /** Returns all deployments, once their leaders report every replica as ready or completed. */
  async whole(): Promise<Deployments> {
    let all: Deployments = [];
    await waitFor("all replicas are ready or completed", async () => {
      all = v.parse(deploymentsSchema, JSON.parse(await this.on("n1", "ps", "-A", "--json")));
      const lacking = all.filter(
        ({ spec, replicas, freshness }) =>
          freshness.source !== "steward" ||
          (spec.job === undefined && replicas.length !== spec.replicas) ||
          !replicas.every(({ ready, phase }) => ready || phase === "completed"),
      );
      return (lacking.length === 0 && all.length > 0) || notYet(JSON.stringify(lacking));
    });
    return all;
  }

  /** Runs a script in each running replica. Returns the outputs by `namespace/name/replica`. */
  async inReplicas(script: string): Promise<Readonly<Record<string, string>>> {
    const running = (await this.whole()).flatMap(({ namespace, name, replicas }) =>
      replicas.filter(({ ready }) => ready).map(({ replica }) => `${namespace}/${name}/${replica}`),
    );
    const printed = running.map(
      async (replica) => [replica, await this.on("n1", "exec", replica, "--", "sh", "-c", script)] as const,
    );
    return Object.fromEntries(await Promise.all(printed));
  }

  /** Returns the state that must be the same after a power loss, whichever release starts afterwards. */
  async state({ protocol }: Release) {
    const deployments = (await this.whole()).map(
      async ({ namespace, name, spec, templateHash, replicas }) => {
        const events = (await this.on("n1", "events", `${namespace}/${name}`, "--json")).trim().split("\n");
        const history = events.map((line) => v.parse(eventSchema, JSON.parse(line)));
        return {
          spec,
          templateHash,
          // An unchanged promise ID shows that the replica did not run again.
          completed: replicas.filter(({ phase }) => phase === "completed").map(({ promise }) => promise),
          history: Object.fromEntries(history.map(({ index, kind }) => [`${index} ${kind}`, true])),
        };
      },
    );
    return {
      deployments: await Promise.all(deployments),
      nodes: v.parse(nodesSchema, JSON.parse(await this.on("n1", "nodes", "--json"))),
      namespaces: v.parse(
        v.array(v.object({ name: v.string(), isOpen: v.boolean() })),
        JSON.parse(await this.on("n1", "namespace", "ls", "--json")),
      ),
      // A mounted ConfigMap also has its files in a directory that is named after the time.
      kept: await this.inReplicas("grep -r . /kept | grep -vF /.. | sort"),
      ...(protocol < 3 ? {} : await this.#addedInVersion3()),
      ...(protocol < 4 ? {} : await this.#addedInVersion4()),
      ...(protocol < 5 ? {} : await this.#addedInVersion5()),
      ...(protocol < 6 ? {} : await this.#addedInVersion6()),
    };
  }

  /**
   * Returns the job's runs and output, secrets, configs, a store's values, grants, quotas, and volume
   * locations.
   */
  async #addedInVersion3() {
    const text = (command: string) => this.on("n1", ...command.split(" "), "-n", "office");
    const json = async (command: string): Promise<unknown> => JSON.parse(await text(`${command} --json`));
    return {
      firstRun: v.parse(runsSchema, await json("runs report")).runs.find(({ number }) => number === 1),
      output: await text("logs report --run 1"),
      secretHistory: await json("secret history password"),
      config: await text("config get desk.conf"),
      values: [await text("store get notes colour"), await text("store get notes key")],
      access: await json("access ls"),
      quota: await json("namespace quota office"),
      volumes: v.parse(volumesSchema, await json("volume ls")),
    };
  }

  /** Returns the stored Kubernetes objects, and the hashes of a verified history. */
  async #addedInVersion4() {
    await this.on("n1", "events", "web", "--verify");
    const events = (await this.on("n1", "events", "web", "--json")).trim().split("\n");
    const chain = events.map((line) => v.parse(chainedEventSchema, JSON.parse(line)));
    const documents: unknown = JSON.parse(await this.on("n1", "document", "ls", "--json"));
    return { documents, hashes: Object.fromEntries(chain.map(({ number, hash }) => [number, hash])) };
  }

  /** Returns an application's releases and the snapshots. */
  async #addedInVersion5() {
    const text = (command: string) => this.on("n1", ...command.split(" "));
    const snapshots: unknown = JSON.parse(await text("volume ls --snapshots --json"));
    return {
      releases: v.parse(releasesSchema, JSON.parse(await text("rollout history paper --json"))),
      snapshots,
    };
  }

  /** Returns the identities of the volumes' data, a pattern's quota, and the fields that each release changed. */
  async #addedInVersion6() {
    const json = async (command: string): Promise<unknown> =>
      JSON.parse(await this.on("n1", ...command.split(" "), "--json"));
    const volumes = v.parse(identitiesSchema, await json("volume ls"));
    return {
      // A replicated volume has its identity only on the mounted copy, which may be on either machine.
      identities: Object.fromEntries(
        volumes.flatMap(({ namespace, volume, identity }) =>
          identity === undefined ? [] : [[`${namespace}/${volume}`, identity]],
        ),
      ),
      sharedQuota: await json("namespace quota pr-*"),
      changes: v.parse(changesSchema, await json("rollout history paper")),
    };
  }

  #lab(command: string, ...words: readonly string[]): Promise<string> {
    return mustRun([
      this.#program,
      "lab",
      command,
      "--name",
      labName("stored"),
      "--dir",
      this.directory,
      ...words,
    ]);
  }
}
