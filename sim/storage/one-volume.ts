/** A simulated fleet with one deployment, whose volume the test itself writes. */
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../../src/model/deployment/template.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";

export const key = { namespace: "default", name: "db" };
export const data: VolumeMount = { kind: "volume", volume: "data", target: "/data", readOnly: false };

export function plainSpec(mounts: readonly VolumeMount[] = [data]): DeploymentSpec {
  return { ...key, replicas: 1, template: singleContainer({ image: "web", mounts }) };
}

export function replicatedSpec(mounts?: readonly VolumeMount[]): DeploymentSpec {
  const spec = plainSpec(mounts);
  return { ...spec, guarantee: "exclusive", template: { ...spec.template, copies: 2 } };
}

/** Returns the options of a fleet whose agents await `hook` before each call of one method of their disks. */
export function withDiskHook<
  Name extends "create" | "mount" | "resync" | "digests" | "directory" | "syncFileSystem",
>(
  name: Name,
  hook: (node: SimulatedNode, args: Parameters<ReplicatedDisks[Name]>) => Promise<void>,
): Partial<WorldOptions> {
  const disks = (inner: ReplicatedDisks, node: SimulatedNode): ReplicatedDisks => {
    const method = inner[name];
    return Object.assign(inner, {
      [name]: (...args: Parameters<ReplicatedDisks[Name]>) =>
        hook(node, args).then((): unknown => Reflect.apply(method, inner, args)),
    });
  };
  return { doubles: { disks } };
}

export class OneVolume {
  readonly world: World;
  readonly lines: string[] = [];
  #requests = 0;

  private constructor(options: Partial<WorldOptions>) {
    const trace = (line: string): void => void this.lines.push(line);
    const defaults = { seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults, trace };
    this.world = new World({ ...defaults, ...options });
  }

  /** Starts a fleet, and writes the file `first`. */
  static async start(spec = replicatedSpec(), options: Partial<WorldOptions> = {}): Promise<OneVolume> {
    const fleet = await OneVolume.declared(spec, options);
    await fleet.write("first");
    return fleet;
  }

  /** Starts a fleet, and waits for the first replica. */
  static async declared(spec: DeploymentSpec, options: Partial<WorldOptions> = {}): Promise<OneVolume> {
    const fleet = await OneVolume.empty(options);
    await fleet.apply(spec);
    return fleet;
  }

  static async empty(options: Partial<WorldOptions> = {}): Promise<OneVolume> {
    const fleet = new OneVolume(options);
    await fleet.world.boot();
    return fleet;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
    assert(this.world.failures.length === 0, this.world.failures.join("\n"));
  }

  get replica(): ReturnType<World["running"]>[number] | undefined {
    return this.world.running().find(({ deployment }) => deployment.endsWith(key.name));
  }

  get primary(): SimulatedNode {
    return defined(this.replica, "the replica").node;
  }

  get secondary(): SimulatedNode {
    return defined(
      this.world.nodes.find(({ disks }) => disks.servers.size > 0),
      "the secondary",
    );
  }

  get resyncs(): readonly string[] {
    return this.world.logged("copy-resynced").map(({ kind }) => String(kind));
  }

  async request(
    send: (agent: Agent, options: { readonly requestId: string }) => Promise<{ readonly ok: boolean }>,
  ): Promise<void> {
    const agent = defined(this.world.live[0]?.agent, "an agent");
    const response = await this.world.settle(send(agent, { requestId: `r${++this.#requests}` }), 30_000);
    assert(response?.ok === true, `refused: ${JSON.stringify(response)}`);
  }

  declare(spec: DeploymentSpec): Promise<void> {
    return this.request((agent, options) =>
      agent.deployments.declare(spec, { ...options, createOnly: false }),
    );
  }

  /** Declares a spec, and waits for its new replica. */
  async apply(spec: DeploymentSpec): Promise<void> {
    const before = this.replica?.promise;
    await this.declare(spec);
    await this.replaced(before);
  }

  replaced(promise: string | undefined): Promise<number> {
    return this.until("a new replica", () => (this.replica?.promise ?? promise) !== promise);
  }

  async delete(): Promise<void> {
    await this.request((agent, options) => agent.deployments.delete(key, options));
    await this.until("the end of the replica", () => this.replica === undefined);
    await this.world.run(10_000);
  }

  /** Returns the time until the condition holds. */
  async until(what: string, holds: () => boolean | Promise<boolean>, limitMs = 60_000): Promise<number> {
    const { clock } = this.world;
    const since = clock.now();
    while (!(await holds())) {
      const log = (): string =>
        this.lines
          .filter((line) => !line.includes(" debug "))
          .slice(-25)
          .join("\n");
      if (clock.now() > since + limitMs) throw new Error(`timed out waiting for ${what}\n${log()}`);
      await this.world.run(100);
    }
    return clock.now() - since;
  }

  async view(of = key): Promise<DeploymentView | undefined> {
    const agent = defined(this.world.live[0]?.agent, "an agent");
    const view = await this.world.settle(agent.deployments.inspect(of), 20_000);
    return view?.ok === true ? view.value : undefined;
  }

  shows(text: string, of = key): Promise<number> {
    return this.until(text, async () => JSON.stringify((await this.view(of)) ?? {}).includes(text));
  }

  hasCurrent(count: number, limitMs?: number): Promise<number> {
    const holds = async (): Promise<boolean> =>
      (await this.view())?.copies?.[0]?.copies.filter(({ state }) => state === "current").length === count;
    return this.until(`${count} current copies`, holds, limitMs);
  }

  /** Writes and syncs a file in the replica's `/data`, and returns how long that took. */
  async write(file: string): Promise<number> {
    const { disks, volumes } = this.primary;
    const since = this.world.clock.now();
    const { mount, volume } = disks.volumeAt(this.#path()) ?? {};
    if (mount === undefined) defined(volumes.filesAt(this.#path()), "the volume").set(file, "x");
    else {
      const synced = mount.write(`${volume}/${file}`, "x").then(() => mount.flush());
      assert((await this.world.settle(synced, 60_000)) === true, "the write is acknowledged");
    }
    return this.world.clock.now() - since;
  }

  /** Returns the names of the files in the replica's `/data`, sorted. */
  files(): readonly string[] {
    const { disks, volumes } = this.primary;
    const found = disks.volumeAt(this.#path());
    const files = found?.mount.image.filesOf(found.volume) ?? volumes.filesAt(this.#path()) ?? [];
    return [...files].map(([name]) => name).toSorted();
  }

  /** Cuts the primary's power, and returns the files that the next replica sees. */
  async failOver(): Promise<readonly string[]> {
    const { node, promise } = defined(this.replica, "the replica");
    this.world.powerOff(node);
    await this.replaced(promise);
    return this.files();
  }

  #path(): string {
    const { node, promise } = defined(this.replica, "the replica");
    const container = node.machine
      .all()
      .find(({ spec, status }) => status.phase === "running" && Object.values(spec.labels).includes(promise));
    const mount = container?.spec.mounts?.find(({ target }) => target === data.target);
    assert(mount?.kind === "bind", "the volume is a bind mount");
    return mount.source;
  }
}
