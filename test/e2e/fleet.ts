/**
 * A lab for tests. Commands run the built program, waits query the agents' API without starting a process,
 * and the running containers are read from control groups.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { CohortView, DeploymentView, NodeView } from "../../src/model/views.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { AgentUnreachable } from "../../src/client/failures.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { isKnown } from "../../src/model/deployment/listed-deployment.ts";
import { processesByContainer } from "../../src/lab/cgroups.ts";
import { readLabFile } from "../../src/lab/lab-file.ts";
import { allPids, argumentsOf, innerPid } from "../../src/lab/processes.ts";
import { buildBusyboxImage } from "../integration/registry.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, labName, mustRun, run, type Ran } from "./binary.ts";

export const registryHost = "10.99.255.254:5000";

/** The environment variable with the directory of the shared lab (scripts/with-shared-lab.ts). */
export const sharedLabVariable = "SHARED_LAB";

/** The transport of all labs, if not the default. The long run repeats some files with `websocket`. */
export const labTransport = process.env["LAB_TRANSPORT"];

/** Several labs run at a time on a saturated machine, where a ping can take longer than its 80 ms. */
export const stretchedTimers = ["--failure-timeout-factor", "3"];

export interface FleetOptions {
  /** The binaries of machines that run another build. */
  readonly programs?: Readonly<Record<string, string>>;
  /** The machines that each sit behind their own router. `lab("exec", "r3", ...)` runs on the router of n3. */
  readonly nat?: readonly string[];
  readonly randomPorts?: boolean;
  /** The machines without an agent. Their own /etc/muster/muster.yaml holds the lab's settings. */
  readonly empty?: readonly string[];
  /** Gives the fleet partial views. */
  readonly viewSize?: number;
  /** Additional flags for `muster lab up`. */
  readonly flags?: readonly string[];
  /** Keeps the failure detector's default timers, as every lab of a long run does. */
  readonly productionTimers?: boolean;
}

interface MachineStatus {
  readonly name: string;
  readonly address: string;
  readonly routerAddress?: string;
  readonly power: "on" | "off";
  readonly agent: "running" | "stopped";
  readonly cutFrom: readonly string[];
  readonly socket: string;
  readonly log: string;
}

export interface Container {
  readonly machine: string;
  readonly container: string;
  readonly replica: number;
  /** The container's processes, by host PID, with its first process first. */
  readonly pids: readonly number[];
}

// A shell that runs as PID 1 ignores signals without a handler, so every stop would take the full grace
// period.
const idleCommand = [
  "/bin/sh",
  "-c",
  "trap 'exit 0' TERM; echo \"here is $HOSTNAME\"; while :; do sleep 3600 & wait $!; done",
];

export class Fleet {
  readonly name: string;
  /** Contains the lab's disks and the registry. Tests may put their own files here. */
  readonly directory: string;
  /** Commands and queries use the first namespace. */
  #namespaces: readonly string[] = ["default"];
  /** True when another process started the lab, and removes it. */
  #isAttached = false;
  #registry: Bun.Subprocess | undefined;
  #sockets = new Map<string, string>();

  private constructor(name: string, directory: string) {
    this.name = name;
    this.directory = directory;
  }

  /** Starts a lab of this size. A registry on its switch holds `idle:1` and mirrors docker.io. */
  static async up(subject: string, machines: number, options: FleetOptions = {}): Promise<Fleet> {
    const { programs = {}, flags = [], productionTimers = isLong } = options;
    await buildIfOld();
    const name = labName(subject);
    const fleet = new Fleet(name, await mkdtemp(join(tmpdir(), `muster-e2e-${name}-`)));
    try {
      await fleet.lab("down");
      await fleet.lab(
        ...["up", String(machines), "--plain-http-registry", registryHost],
        ...["--registry-mirror", `docker.io=${registryHost}`],
        ...Object.entries(programs).map(([machine, program]) => `--program=${machine}=${program}`),
        ...(productionTimers ? [] : stretchedTimers),
        ...(options.nat ?? []).map((machine) => `--nat=${machine}`),
        ...(options.randomPorts === true ? ["--random-ports"] : []),
        ...(options.empty ?? []).map((machine) => `--empty=${machine}`),
        ...(labTransport === undefined ? [] : ["--transport", labTransport]),
        ...(options.viewSize === undefined ? [] : [`--view-size=${options.viewSize}`]),
        ...flags,
      );
      await fleet.#findSockets();
      await fleet.#startRegistry();
      await fleet.#pushIdle();
      return fleet;
    } catch (error) {
      await fleet.down();
      throw error;
    }
  }

  /**
   * Returns the lab of three that the test files of a run share, or a new lab if a file runs alone. The
   * caller must not break any machine, and must use only these namespaces and its own ports and deployment
   * names.
   */
  static async shared(namespace: string, ...further: readonly string[]): Promise<Fleet> {
    const directory = process.env[sharedLabVariable];
    const fleet = directory === undefined ? await Fleet.up(namespace, 3) : Fleet.#open(directory);
    fleet.#namespaces = [namespace, ...further];
    fleet.#isAttached = directory !== undefined;
    await fleet.#findSockets();
    return fleet;
  }

  static #open(directory: string): Fleet {
    const file = readLabFile(join(directory, "lab"));
    if (file === undefined) throw new Error(`${sharedLabVariable} names ${directory}, which has no lab`);
    return new Fleet(file.name, directory);
  }

  /** Removes the lab. For the shared lab, removes only the caller's deployments. */
  async down(): Promise<void> {
    if (this.#isAttached) return this.#deleteDeployments();
    this.#registry?.kill("SIGKILL");
    await this.#registry?.exited;
    await this.lab("down");
    await rm(this.directory, { recursive: true, force: true });
  }

  /** Heals all links, starts the machines and agents that are off, and deletes all deployments. */
  async reset(): Promise<void> {
    await this.lab("heal");
    for (const { name, power, agent } of await this.status()) {
      if (power === "off") await this.lab("start", name);
      else if (agent === "stopped") await this.lab("start-agent", name);
    }
    await this.untilAllAlive();
    await this.#deleteDeployments();
  }

  get machines(): readonly string[] {
    return [...this.#sockets.keys()];
  }

  readonly image = `${registryHost}/idle:1`;

  /** Returns the data directory of a machine's agent. */
  dataDirectory(machine: string): string {
    const socket = this.#sockets.get(machine);
    if (socket === undefined) throw new Error(`no machine ${machine}`);
    return dirname(socket);
  }

  /** Returns an API client for a machine's agent. */
  client(machine: string): MusterClient {
    return new MusterClient(join(this.dataDirectory(machine), "muster.sock"));
  }

  /** Returns the PIDs of a machine's agent. */
  agentPids(machine: string): readonly number[] {
    const directory = this.dataDirectory(machine);
    return allPids().filter((pid) => {
      const words = argumentsOf(pid) ?? [];
      return words.includes("up") && words.includes(directory);
    });
  }

  /** Runs `muster lab ...` for this lab. Rejects on a non-zero exit code. */
  async lab(command: string, ...args: readonly string[]): Promise<string> {
    return mustRun([
      binaryPath,
      "lab",
      command,
      "--dir",
      join(this.directory, "lab"),
      "--name",
      this.name,
      ...args,
    ]);
  }

  /** Runs `muster ...` against a machine's agent, and returns the result for any exit code. */
  async on(machine: string, ...args: readonly string[]): Promise<Ran> {
    return run([binaryPath, ...args], this.#env(machine));
  }

  async withInput(machine: string, input: string, ...args: readonly string[]): Promise<Ran> {
    return run([binaryPath, ...args], this.#env(machine), input);
  }

  /** Starts `muster ...` with piped input and output, and returns the running process. */
  start(machine: string, ...args: readonly string[]): Bun.Subprocess<"pipe", "pipe", "pipe"> {
    return Bun.spawn([binaryPath, ...args], {
      env: { ...process.env, ...this.environment(machine) },
      stdio: ["pipe", "pipe", "pipe"],
    });
  }

  /** Returns the environment variables that point commands at a machine's agent. */
  environment(machine: string): Readonly<Record<string, string>> {
    return this.#env(machine);
  }

  /** Runs `muster ...` and returns its stdout. Rejects on a non-zero exit code. */
  async text(machine: string, ...args: readonly string[]): Promise<string> {
    return mustRun([binaryPath, ...args], this.#env(machine));
  }

  async json<T>(machine: string, ...args: readonly string[]): Promise<T> {
    const value: T = JSON.parse(await this.text(machine, ...args, "--json"));
    return value;
  }

  status(): Promise<readonly MachineStatus[]> {
    return this.lab("status", "--json").then((text) => JSON.parse(text));
  }

  /** Returns the leader's view of `name` or `namespace/name`. On a busy machine an agent may first return an older view. */
  inspect(machine: string, name: string): Promise<DeploymentView> {
    return waitFor(`the leader of ${name} responds to ${machine}`, async () => {
      const view = await this.client(machine).find(this.#keyOf(name));
      return isKnown(view) && view.freshness.source === "steward"
        ? view
        : notYet(`the view is from ${view.freshness.source}`);
    });
  }

  cohort(machine: string, name: string): Promise<CohortView> {
    return this.client(machine).cohort(this.#keyOf(name));
  }

  nodes(machine: string): Promise<readonly NodeView[]> {
    return this.client(machine).nodes();
  }

  /** Returns the machine that leads the deployment, as soon as `machine` knows one. */
  leader(machine: string, name: string): Promise<string> {
    return waitFor(`${name} has a leader`, () =>
      this.cohort(machine, name).then(
        ({ members }) => members.find(({ roles }) => roles.includes("steward"))?.name,
        retried,
      ),
    );
  }

  /** Returns a deployment's running containers on all machines, without consulting the agents. */
  containers(name: string): readonly Container[] {
    const pattern = new RegExp(`^${name}-(\\d+)-[0-9a-f]{16}-\\d+-\\d+$`);
    return this.machines.flatMap((machine) =>
      [...processesByContainer(`muster-${this.name}/${machine}`)].flatMap(([container, all]) => {
        const replica = pattern.exec(container)?.[1];
        if (replica === undefined) return [];
        // Host PIDs wrap around, so the lowest may belong to a short-lived child.
        const pids = all.toSorted((a, b) => Number(innerPid(b) === 1) - Number(innerPid(a) === 1));
        return [{ machine, container, replica: Number(replica), pids }];
      }),
    );
  }

  /** Waits until exactly `count` replicas run, each once, and the leader agrees. */
  async untilExactly(machine: string, name: string, count: number): Promise<void> {
    await waitFor(`${count} of ${name} run`, async () => {
      const live = this.containers(name);
      const slots = new Set(live.map((one) => one.replica));
      if (live.length !== count || slots.size !== count)
        return notYet(`running: ${live.map((one) => `${one.container} on ${one.machine}`).join(", ")}`);
      return this.client(machine)
        .inspect(this.#keyOf(name))
        .then(
          (view) =>
            (view.running === count && view.replicas.length === count) || notYet(JSON.stringify(view)),
          retried,
        );
    });
  }

  /** Waits until every machine sees all machines alive. */
  async untilAllAlive(): Promise<void> {
    for (const machine of this.machines)
      await waitFor(`${machine} sees all machines`, () =>
        this.nodes(machine).then((nodes) => {
          const alive = nodes.filter(({ status }) => status === "alive").length;
          return alive >= this.machines.length || notYet(`${alive} are alive`);
        }, retried),
      );
  }

  /** Waits until the observers list the machine as alive with this version. */
  async untilVersion(
    machine: string,
    version: string,
    observers: readonly string[] = this.machines,
  ): Promise<void> {
    for (const observer of observers)
      await waitFor(`${observer} lists ${machine} with ${version}`, () =>
        this.nodes(observer).then((nodes) => {
          const node = nodes.find(({ name }) => name === machine);
          return (node?.status === "alive" && node.version === version) || notYet(JSON.stringify(node));
        }, retried),
      );
  }

  /** Waits until a machine lists exactly these nodes, all alive. On a busy machine, a node may be suspect for a moment. */
  async untilListed(machine: string, names: readonly string[]): Promise<void> {
    const wanted = names.map((name) => `${name} alive`).join();
    await waitFor(`${machine} lists ${wanted}`, () =>
      this.nodes(machine).then((nodes) => {
        const listed = nodes.map(({ name, status }) => `${name} ${status}`).toSorted();
        return listed.join() === wanted || notYet(listed.join());
      }, retried),
    );
  }

  /** Waits until `witness` has declared a machine dead. */
  async untilDead(witness: string, machine: string): Promise<void> {
    await waitFor(`${witness} declares ${machine} dead`, async () => {
      const status = (await this.nodes(witness)).find(({ name }) => name === machine)?.status;
      return status === "dead" || notYet(`its status is ${status}`);
    });
  }

  /** Runs a command in the switch's network namespace. */
  async inSwitch(...words: readonly string[]): Promise<string> {
    return this.lab("exec", "switch", "--", ...words);
  }

  /** Pushes an image from an OCI layout to the registry, and returns its reference. */
  async push(layout: string, tag: string, name: string): Promise<string> {
    const reference = `${registryHost}/${name}:${tag}`;
    await this.inSwitch(
      ...["skopeo", "copy", "--quiet", "--dest-tls-verify=false"],
      ...[`oci:${layout}:${tag}`, `docker://${reference}`],
    );
    return reference;
  }

  get registryStorage(): string {
    return join(this.directory, "registry");
  }

  #env(machine: string): Record<string, string> {
    const socket = this.#sockets.get(machine);
    if (socket === undefined) throw new Error(`no machine ${machine}`);
    return {
      MUSTER_SOCKET: socket,
      ...(this.#namespace === "default" ? {} : { MUSTER_NAMESPACE: this.#namespace }),
    };
  }

  get #namespace(): string {
    return this.#namespaces[0] ?? "default";
  }

  #keyOf(text: string): { readonly namespace: string; readonly name: string } {
    const [name = "", namespace = this.#namespace] = text.split("/").toReversed();
    return { namespace, name };
  }

  async #findSockets(): Promise<void> {
    for (const { name, socket } of await this.status()) this.#sockets.set(name, socket);
  }

  async #deleteDeployments(): Promise<void> {
    for (const namespace of this.#namespaces)
      if ((await this.client("n1").deployments(namespace)).length > 0)
        await this.text("n1", "delete", "--all", "-n", namespace, "--yes", "--wait");
  }

  async #startRegistry(): Promise<void> {
    const config = join(this.directory, "registry.yml");
    // JSON is valid YAML.
    await Bun.write(
      config,
      JSON.stringify({
        version: 0.1,
        log: { level: "error" },
        storage: { filesystem: { rootdirectory: this.registryStorage } },
        http: { addr: registryHost },
      }),
    );
    const namespace = `/run/netns/muster-${this.name}-sw`;
    const words = ["nsenter", `--net=${namespace}`, "docker-registry", "serve", config];
    this.#registry = Bun.spawn(words, { stdio: ["ignore", "ignore", "ignore"] });
    await waitFor("the registry listens", async () => {
      if (this.#registry?.exitCode !== null) throw new Error("docker-registry ended at once");
      const words = [
        "nsenter",
        `--net=${namespace}`,
        "bash",
        "-c",
        `: </dev/tcp/${registryHost.replace(":", "/")}`,
      ];
      return (await run(words)).code === 0 || notYet("refused");
    });
  }

  async #pushIdle(): Promise<void> {
    const layout = join(this.directory, "idle");
    await buildBusyboxImage(this.directory, layout, "1");
    await mustRun([
      ...["umoci", "config", "--image", `${layout}:1`, "--config.env", "PATH=/bin"],
      ...idleCommand.map((word) => `--config.cmd=${word}`),
    ]);
    await this.push(layout, "1", "idle");
  }
}

/**
 * Turns an error response or an unreachable agent into a reason to poll again. Any other error ends the wait.
 */
export function retried(error: unknown): ReturnType<typeof notYet> {
  if (error instanceof ProblemError || error instanceof AgentUnreachable) return notYet(error.message);
  throw error;
}
