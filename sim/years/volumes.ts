/** Users who write, move and remove volumes, and the checks of the volumes' files and old copies. */
import type { MemoryContainer } from "../../src/adapters/runtimes/memory-machine.ts";
import { ok } from "../../src/model/outcome.ts";
import type { SimulatedNode } from "../world/world.ts";
import { absent, Expected } from "./expected.ts";
import type { Fleet } from "./fleet.ts";
import { volumeTarget } from "./kinds.ts";
import { day, minute } from "./time.ts";
import type { Subject, Users } from "./users.ts";

const file = "value";
const oldCopyKeptMs = 7 * day;

/** A volume with one file. Its value outlives the deployments that mount it. */
interface Volume {
  readonly subjects: readonly [Subject, ...Subject[]];
  readonly expected: Expected;
  isBroken: boolean;
}

interface Mounted {
  readonly node: SimulatedNode;
  read(): string;
  write(value: string): Promise<boolean>;
}

/** Returns the running containers of a deployment. */
export function containersOf(
  { machine, isPowered }: SimulatedNode,
  path: string,
): readonly MemoryContainer[] {
  const all = isPowered ? machine.all() : [];
  return all.filter(
    ({ spec, status }) => status.phase === "running" && spec.labels["muster.deployment"] === path,
  );
}

function mountedBy(node: SimulatedNode, { spec }: MemoryContainer): Mounted {
  const bind = spec.mounts?.find(({ target }) => target === volumeTarget);
  const path = bind?.kind === "bind" ? bind.source : "";
  const { mount, volume } = node.disks.volumeAt(path) ?? {};
  if (mount !== undefined)
    return {
      node,
      read: () => mount.image.read(`${volume}/${file}`) || absent,
      write: async (value) => (await mount.write(`${volume}/${file}`, value)) && mount.flush(),
    };
  const files = node.volumes.filesAt(path);
  return {
    node,
    read: () => files?.get(file) ?? absent,
    write: async (value) => files?.set(file, value) !== undefined,
  };
}

export class Volumes {
  readonly #fleet: Fleet;
  readonly #users: Users;
  readonly #volumes: readonly Volume[];
  /** The old copies of moved plain volumes, by node and key, each with the time at which its move began. */
  readonly #oldCopies = new Map<SimulatedNode, Map<string, number>>();

  constructor(fleet: Fleet, users: Users) {
    this.#fleet = fleet;
    this.#users = users;
    const byVolume = Map.groupBy(users.subjects, ({ kind }) => kind.volume);
    this.#volumes = [...byVolume].flatMap(([volume, [first, ...rest]]) =>
      volume === undefined || first === undefined
        ? []
        : [{ subjects: [first, ...rest], expected: new Expected(), isBroken: false }],
    );
  }

  get #intact(): readonly Volume[] {
    return this.#volumes.filter(
      ({ isBroken, subjects }) => !isBroken && !subjects.some((one) => one.isBroken),
    );
  }

  /** Checks the file of each mounted volume, and writes a new value. */
  async checkAndWrite(): Promise<void> {
    const fleet = this.#fleet;
    this.#checkOldCopies();
    for (const volume of this.#intact) {
      const [mounted] = this.#mounts(volume);
      if (mounted === undefined || !this.#check(volume)) continue;
      const value = this.#users.nextValue();
      fleet.world.trace(`${volume.subjects[0].path} on ${mounted.node.name} writes ${value}`);
      if ((await fleet.world.settle(mounted.write(value), 2_000)) === true) volume.expected.settle(value);
      else volume.expected.allow(value);
    }
  }

  /** Moves or removes a volume. The fleet must be whole. */
  async work(): Promise<void> {
    const fleet = this.#fleet;
    if (this.#intact.length === 0) return;
    const volume = fleet.pick(this.#intact);
    const [mounted] = this.#mounts(volume);
    if (mounted !== undefined && fleet.oneIn(5)) return this.#remove(volume, mounted.node);
    const targets = fleet.mainSide.filter((node) => node !== mounted?.node);
    if (mounted !== undefined && targets.length > 0) await this.#move(volume, fleet.pick(targets));
  }

  /** Moves the only copy of each volume off the node. Returns false if the node still has data that is needed. */
  async evacuate(node: SimulatedNode, to: SimulatedNode): Promise<boolean> {
    for (const volume of this.#intact) {
      if (!(await this.#hasData(volume, node))) continue;
      if (!this.#fleet.isWhole) return false;
      // A volume moves only with a deployment that mounts it.
      const [subject] = volume.subjects;
      if (!subject.exists) await this.#users.change(subject, this.#users.nextValue());
      const isMounted = () =>
        this.#mounts(volume).length > 0 ? undefined : `Y4: ${subject.label} does not run`;
      if (subject.isBroken || !(await this.#fleet.eventually(isMounted))) volume.isBroken = true;
      else if (subject.kind.volume === "replicated") await this.#awaitTwoCopies(volume);
      else if (this.#mounts(volume)[0]?.node === node) await this.#move(volume, to);
    }
    return true;
  }

  /** Waits until a replicated volume has replaced the copy on a machine that is gone. */
  async awaitRedundancy(): Promise<void> {
    for (const volume of this.#intact) {
      const [{ kind, exists }] = volume.subjects;
      if (kind.volume === "replicated" && exists && this.#fleet.isWhole) await this.#awaitTwoCopies(volume);
    }
  }

  /** Checks that a fleet with right clocks has removed the old copies of earlier months. */
  checkExpired(): void {
    for (const [node, copies] of this.#oldCopies)
      for (const [key, sinceMs] of copies) {
        if (!node.volumes.old.has(key) || this.#fleet.now < sinceMs + 1_000 * day) continue;
        this.#fleet.fail(`Y8: ${node.name} still has the old copy ${key} after 1,000 days`);
        copies.delete(key);
      }
  }

  #mounts({ subjects }: Volume): readonly Mounted[] {
    return this.#fleet.members.flatMap((node) =>
      subjects.flatMap(({ path }) => containersOf(node, path)).map((one) => mountedBy(node, one)),
    );
  }

  async #hasData({ subjects: [{ kind, key }] }: Volume, node: SimulatedNode): Promise<boolean> {
    if (kind.volume === "replicated") return node.disks.copies.size > 0;
    const name = kind.volume === "shared" ? undefined : key.name;
    return (await node.volumes.list()).some(({ owner }) => owner.name === name);
  }

  #check(volume: Volume): boolean {
    for (const mounted of this.#mounts(volume)) {
      const label = `the volume of ${volume.subjects[0].path} on ${mounted.node.name}`;
      const problem = volume.expected.problemWith(mounted.read(), label);
      if (problem === undefined) continue;
      this.#fleet.fail(problem);
      volume.isBroken = true;
    }
    return !volume.isBroken;
  }

  #checkOldCopies(): void {
    for (const [node, copies] of this.#oldCopies)
      for (const [key, sinceMs] of copies) {
        if (node.volumes.old.has(key) && !node.isGone) continue;
        copies.delete(key);
        if (!node.isGone && this.#fleet.now < sinceMs + oldCopyKeptMs)
          this.#fleet.fail(`Y7: ${node.name} has removed an old copy within a week of its move`);
      }
  }

  async #awaitTwoCopies(volume: Volume): Promise<void> {
    const fleet = this.#fleet;
    const [{ key, label }] = volume.subjects;
    volume.isBroken = !(await fleet.eventually(async () => {
      const view = await fleet.ask(fleet.pick(fleet.mainSide), (agent) => agent.deployments.inspect(key));
      const copies = (view.ok && view.value.copies?.[0]?.copies) || [];
      const current = copies.filter(({ state, isNodeUp }) => state === "current" && isNodeUp).length;
      return current === 2 ? undefined : `Y4: ${label} has ${current} current copies`;
    }, 12 * minute));
  }

  async #move(volume: Volume, to: SimulatedNode): Promise<void> {
    const fleet = this.#fleet;
    const subject = volume.subjects.find(({ exists }) => exists);
    if (subject === undefined) return;
    if (subject.kind.volume === "replicated") await this.#awaitTwoCopies(volume);
    if (volume.isBroken) return;
    const sinceMs = fleet.now;
    const before = new Set(fleet.members.flatMap(({ volumes }) => [...volumes.old.keys()]));
    fleet.world.trace(`user: move the volume of ${subject.path} to ${to.name}`);
    volume.isBroken = !(await fleet.eventually(async () => {
      const mounts = this.#mounts(volume);
      if (mounts.length > 0 && mounts.every(({ node }) => node === to)) return undefined;
      const begun = await fleet.ask(to, (agent) => agent.moves.begin({ ...subject.key, to: to.name }, {}));
      if (begun.ok) await fleet.world.run(5_000);
      return `Y4: the volume of ${subject.path} does not move to ${to.name}: ${begun.ok ? begun.value.stage : begun.error.message}`;
    }));
    for (const node of fleet.members)
      for (const key of node.volumes.old.keys())
        if (!before.has(key))
          this.#oldCopies.set(
            node,
            (this.#oldCopies.get(node) ?? new Map<string, number>()).set(key, sinceMs),
          );
  }

  /** Deletes the volume's deployments and then its data, so that the next replica must start empty. */
  async #remove(volume: Volume, node: SimulatedNode): Promise<void> {
    const fleet = this.#fleet;
    const [{ kind, key, path }] = volume.subjects;
    const name = kind.volume;
    if (name === undefined || name === "replicated" || !this.#check(volume)) return;
    for (const subject of volume.subjects) await this.#users.change(subject, absent);
    if (!this.#intact.includes(volume)) return;
    const owner = kind.volume === "shared" ? { namespace: key.namespace } : key;
    fleet.world.trace(`user on ${node.name}: remove the volume of ${path}`);
    volume.isBroken = !(await fleet.eventually(async () => {
      const removed = await fleet.ask(node, async (agent) => ok(await agent.volumes.remove(owner, name)));
      return removed.ok ? undefined : `Y4: the volume of ${path} cannot be removed: ${removed.error.message}`;
    }));
    volume.expected.settle(absent);
  }
}
