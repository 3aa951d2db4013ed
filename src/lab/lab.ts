/**
 * A fleet on one computer. Every lab machine runs the real binary in its own Linux namespaces, and all
 * machines are connected to one switch. Machines outlive the process that created them, and later processes
 * find the lab by its directory.
 */
import { accessSync, constants, existsSync, mkdirSync, rmSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { nodeOptions } from "../cli/machine/agent/up-settings.ts";
import { processesByContainer, removeCgroups, thawCgroups } from "./cgroups.ts";
import { command } from "./command.ts";
import { LabError } from "./errors.ts";
import {
  readLabFile,
  readPid,
  readProgram,
  removePid,
  removeUnfinishedDirectory,
  writeLabFile,
  writePid,
  writeProgram,
  type LabFile,
  type LabLocation,
} from "./lab-file.ts";
import { labExists, labPrefix, removeLeftovers } from "./leftovers.ts";
import { LossyDisk } from "./lossy-disk.ts";
import { agentPids, killAgent, startAgent, untilAllJoined, type AgentLocation } from "./machine-agent.ts";
import { boot, inMachine, isMachine, machineMark, pathInMachine, powerOff, suspend } from "./machine.ts";
import {
  createSwitch,
  healAll,
  inNamespace,
  listCuts,
  machineAddress4,
  plug,
  removeCable,
  setCuts,
  unplug,
  type Cut,
  type SwitchOptions,
} from "./switch.ts";
import { omitUndefined } from "../model/omit-undefined.ts";

export interface LabMachine {
  readonly name: string;
  /** Starts at 1. */
  readonly index: number;
}

export interface LabUpOptions {
  readonly machines: number;
  readonly binary: readonly string[];
  readonly plainHttpRegistries: readonly string[];
  /** For example, `docker.io=10.99.255.254:5000`. */
  readonly registryMirrors?: readonly string[];
  /** The address on which each machine serves its metrics, such as `[::]:9440`. */
  readonly metricsListen?: string | undefined;
  /** The absolute path of a prepared guest that all machines share. */
  readonly vmDir?: string | undefined;
  /**
   * Passed to every agent. If undefined, the flag is omitted, so that older releases without the flag can
   * run.
   */
  readonly failureTimeoutFactor?: number | undefined;
  /** Absolute paths of the binaries that override `binary`, by machine name. */
  readonly programs?: ReadonlyMap<string, string>;
  /** Gives each machine a disk that loses unsynced writes at a power cut. */
  readonly hasLossyDisks?: boolean | undefined;
  /** Aborts the setup and removes everything created so far. */
  readonly signal?: AbortSignal;
}

export interface MachineStatus {
  readonly name: string;
  readonly address: string;
  readonly power: "on" | "off";
  readonly agent: "running" | "stopped";
  readonly containers: number;
  /** The machines that this one is partitioned from. */
  readonly cutFrom: readonly string[];
  readonly socket: string;
  readonly log: string;
}

const agentPort = 7440;
export const machinesMax = 64;
/** The machine name that selects the switch's network namespace in commands. */
export const switchName = "switch";

export class Lab {
  readonly #directory: string;
  readonly #file: LabFile;

  private constructor(directory: string, file: LabFile) {
    this.#directory = directory;
    this.#file = file;
  }

  /** Opens a lab that `up` created. Throws LabError `no-lab` if none exists. */
  static open(place: LabLocation): Lab {
    const file = readLabFile(place.directory);
    if (file !== undefined) return new Lab(place.directory, file);
    throw new LabError(
      `there is no lab in ${place.directory}`,
      { code: "no-lab", lab: place.name },
      { next: "start one with: muster lab up" },
    );
  }

  /**
   * Creates the switch, boots the machines, creates the fleet on the first machine, and joins the other
   * machines to the fleet.
   */
  static async up(place: LabLocation, up: LabUpOptions): Promise<Lab> {
    if (readLabFile(place.directory) !== undefined) {
      throw new LabError(
        `a lab already exists in ${place.directory}`,
        { code: "exists", lab: place.name },
        { next: "show it with muster lab status, or remove it with muster lab down" },
      );
    }
    if (labExists(place.name)) {
      throw new LabError(
        `a lab named ${place.name} already exists in another directory`,
        { code: "exists", lab: place.name },
        { next: `choose another --name, or remove it with: muster lab down --name ${place.name}` },
      );
    }
    const { machines, binary, plainHttpRegistries, registryMirrors = [], signal } = up;
    const file = {
      name: place.name,
      machines,
      binary: [...binary],
      plainHttpRegistries: [...plainHttpRegistries],
      registryMirrors: [...registryMirrors],
      ...omitUndefined({ metricsListen: up.metricsListen, vmDir: up.vmDir, hasLossyDisks: up.hasLossyDisks }),
      failureTimeoutFactor: up.failureTimeoutFactor,
    };
    writeLabFile(place.directory, file);
    const lab = new Lab(place.directory, file);
    try {
      for (const [name, program] of up.programs ?? []) lab.#setProgram(name, program);
      await createSwitch(lab.#switch);
      for (const one of lab.machines) await lab.#lossyDiskOf(one)?.format();
      const boots = lab.machines.map((one) => lab.#boot(one));
      // The cleanup after a failed boot must not race with the other boots.
      await Promise.allSettled(boots);
      await Promise.all(boots);
      signal?.throwIfAborted();
      await lab.#formFleet();
      signal?.throwIfAborted();
      return lab;
    } catch (error) {
      await Lab.down(place);
      throw error;
    }
  }

  /**
   * Stops and removes a lab, even if the lab is half created, has no lab.json, or does not exist. Resolves
   * with true if anything was removed.
   */
  static async down(place: LabLocation): Promise<boolean> {
    const file = readLabFile(place.directory);
    const hasFound = await removeLeftovers(file?.name ?? place.name);
    // A directory with other files and no lab.json may not belong to a lab, so it is kept.
    if (file === undefined) return removeUnfinishedDirectory(place.directory) || hasFound;
    const lab = new Lab(place.directory, file);
    for (const one of lab.machines) await lab.#lossyDiskOf(one)?.release();
    rmSync(place.directory, { recursive: true, force: true });
    return true;
  }

  get name(): string {
    return this.#file.name;
  }

  get machines(): readonly LabMachine[] {
    return Array.from({ length: this.#file.machines }, (_, at) => ({ name: `n${at + 1}`, index: at + 1 }));
  }

  /** Returns the command that runs a machine's agent and CLI. */
  binaryOf(name: string): readonly string[] {
    const program = readProgram(this.#directory, this.machine(name).name);
    return program === undefined ? this.#file.binary : [program];
  }

  machine(name: string): LabMachine {
    const found = this.machines.find((one) => one.name === name);
    if (found !== undefined) return found;
    throw new LabError(
      `the lab has no machine ${name}`,
      { code: "no-machine", machine: name },
      { next: `its machines are ${this.machines.map((one) => one.name).join(", ")}` },
    );
  }

  isOn(name: string): boolean {
    return this.#pidOf(this.machine(name)) !== undefined;
  }

  /**
   * How long the lab's machines wait before they recover a deployment after quorum loss. Labs use the
   * default.
   */
  get recoverAfterMs(): number | undefined {
    return nodeOptions({}, this.#directory).recoverAfterMs;
  }

  /** Returns the agent's socket, which is also reachable from outside the machine. */
  socketOf(name: string): string {
    return join(this.#diskOf(this.machine(name)), "muster.sock");
  }

  /** Returns the path by which the host reaches a file of a machine that is on. */
  pathOf(name: string, path: string): string {
    return pathInMachine(this.#mustBeOn(this.machine(name)), path);
  }

  logOf(name: string): string {
    return join(this.#directory, `${this.machine(name).name}.log`);
  }

  /** Returns the machine's running containers, each with its pids as seen from the host. */
  containersOf(name: string): ReadonlyMap<string, readonly number[]> {
    return processesByContainer(this.#cgroupOf(this.machine(name)));
  }

  /** Thaws a container after one of its processes was killed, so that the process can exit. */
  thaw(machine: string, container: string): void {
    thawCgroups(`${this.#cgroupOf(this.machine(machine))}/${container}`);
  }

  async status(): Promise<readonly MachineStatus[]> {
    const cuts = existsSync(`/run/netns/${this.#switch.namespace}`) ? await listCuts(this.#switch) : [];
    return this.machines.map((one) => {
      const pid = this.#pidOf(one);
      const peers = cuts.filter((cut) => cut.includes(one.index)).flat();
      return {
        name: one.name,
        address: machineAddress4(one.index),
        power: pid === undefined ? "off" : "on",
        agent: pid !== undefined && agentPids(this.#agentPlace(one, pid)).length > 0 ? "running" : "stopped",
        containers: this.containersOf(one.name).size,
        cutFrom: peers.filter((index) => index !== one.index).map((index) => `n${index}`),
        socket: this.socketOf(one.name),
        log: this.logOf(one.name),
      };
    });
  }

  /**
   * Returns the command line that runs `args` on a machine, or in the switch's namespace for `switch`. A
   * leading `muster` is replaced by the machine's own binary, which connects to that machine's agent.
   */
  commandFor(name: string, args: readonly string[], workingDirectory = "/"): readonly string[] {
    const [first = "sh", ...rest] = args;
    const binary = name === switchName ? this.#file.binary : this.binaryOf(name);
    const argv = first === "muster" ? [...binary, ...rest] : [first, ...rest];
    if (name === switchName) return inNamespace(this.#switch.namespace, argv);
    const pid = this.#mustBeOn(this.machine(name));
    const directory = existsSync(pathInMachine(pid, workingDirectory)) ? workingDirectory : "/";
    return inMachine(pid, [
      "env",
      "-C",
      directory,
      "-u",
      "MUSTER_HOST",
      "-u",
      "MUSTER_CONTEXT",
      `MUSTER_SOCKET=${this.socketOf(name)}`,
      ...argv,
    ]);
  }

  /**
   * Simulates a simultaneous power loss of the machines. The links go down before any process dies, so that no
   * FIN or RST reaches other machines.
   */
  async kill(...names: readonly string[]): Promise<void> {
    const victims = [...new Set(names)].map((name) => {
      const one = this.machine(name);
      return { one, pid: this.#mustBeOn(one), disk: this.#lossyDiskOf(one) };
    });
    // A disk must stop before its processes die, because unmounting syncs it. They must not see it fail.
    if (this.#file.hasLossyDisks === true)
      suspend(victims.map(({ one, pid }) => ({ pid, cgroup: this.#cgroupOf(one) })));
    await Promise.all(victims.map(({ one }) => unplug(this.#switch, one.index)));
    await Promise.all(
      victims.map(async ({ one, pid, disk }) => {
        disk?.dropUnsyncedWrites(pid);
        await powerOff(pid, this.#cgroupOf(one));
        removePid(this.#directory, one.name);
        await this.#removeNetwork(one);
        await removeCgroups(this.#cgroupOf(one));
        await disk?.release();
      }),
    );
  }

  /** Powers a machine on with its disk preserved. Resolves when the agent responds. */
  async start(name: string): Promise<void> {
    const one = this.machine(name);
    if (this.#pidOf(one) !== undefined) {
      throw new LabError(
        `machine ${one.name} is already on`,
        { code: "machine-state", machine: one.name, isOn: true },
        { next: `to start only the agent, run: muster lab start-agent ${one.name}` },
      );
    }
    await this.#boot(one);
    await this.#startAgent(one, []);
  }

  /** Kills only the agent, with SIGKILL. The machine's containers keep running. */
  async killAgent(name: string): Promise<void> {
    const one = this.machine(name);
    if (await killAgent(this.#agentPlace(one, this.#mustBeOn(one)))) return;
    throw new LabError(
      `no agent runs on ${one.name}`,
      { code: "agent-state", machine: one.name, isRunning: false },
      { next: `muster lab start-agent ${one.name}` },
    );
  }

  /**
   * Starts a machine's agent. If `program` is given, the machine runs that binary from then on, even after a
   * power loss.
   */
  async startAgent(name: string, program?: string): Promise<void> {
    const one = this.machine(name);
    if (agentPids(this.#agentPlace(one, this.#mustBeOn(one))).length > 0) {
      throw new LabError(`the agent of ${one.name} is already running`, {
        code: "agent-state",
        machine: one.name,
        isRunning: true,
      });
    }
    if (program !== undefined) this.#setProgram(name, program);
    await this.#startAgent(one, []);
  }

  /** Partitions two machines, or one machine from all others. */
  async cut(name: string, from: string | undefined): Promise<void> {
    await setCuts(this.#switch, this.#pairs(name, from), true);
  }

  /** Heals partitions between two machines, between one and all others, or everywhere. */
  async heal(name: string | undefined, from: string | undefined): Promise<void> {
    if (name === undefined) await healAll(this.#switch);
    else await setCuts(this.#switch, this.#pairs(name, from), false);
  }

  #setProgram(name: string, program: string): void {
    const one = this.machine(name);
    if (!isProgram(program))
      throw new LabError(
        `${program} is not an executable file`,
        { code: "unsuitable", what: program },
        { next: "specify a muster binary, such as dist/muster" },
      );
    writeProgram(this.#directory, one.name, program);
  }

  get #switch(): SwitchOptions {
    return { namespace: `${labPrefix(this.name)}-sw` };
  }

  #namespaceOf(one: LabMachine): string {
    return `${labPrefix(this.name)}-${one.name}`;
  }

  #cgroupOf(one: LabMachine): string {
    return `${labPrefix(this.name)}/${one.name}`;
  }

  #diskOf(one: LabMachine): string {
    return join(this.#directory, one.name);
  }

  #lossyDiskOf(one: LabMachine): LossyDisk | undefined {
    return this.#file.hasLossyDisks === true ? new LossyDisk(this.#diskOf(one)) : undefined;
  }

  #agentPlace(one: LabMachine, pid: number): AgentLocation {
    return {
      machine: one.name,
      pid,
      dataDirectory: this.#diskOf(one),
      socketPath: this.socketOf(one.name),
      logPath: this.logOf(one.name),
      hasLossyDisk: this.#file.hasLossyDisks === true,
    };
  }

  #pairs(name: string, from: string | undefined): readonly Cut[] {
    const one = this.machine(name);
    const others = from === undefined ? this.machines : [this.machine(from)];
    if (name === from)
      throw new LabError(
        `cannot partition ${name} from itself`,
        { code: "unsuitable", what: "pair" },
        { next: "specify two different machines, or one machine to partition from all others" },
      );
    return others.filter((other) => other.index !== one.index).map((other) => [one.index, other.index]);
  }

  #pidOf(one: LabMachine): number | undefined {
    const pid = readPid(this.#directory, one.name);
    return pid !== undefined && isMachine(pid, machineMark(this.name, one.name)) ? pid : undefined;
  }

  #mustBeOn(one: LabMachine): number {
    const pid = this.#pidOf(one);
    if (pid !== undefined) return pid;
    throw new LabError(
      `machine ${one.name} is off`,
      { code: "machine-state", machine: one.name, isOn: false },
      { next: `muster lab start ${one.name}` },
    );
  }

  async #formFleet(): Promise<void> {
    const [first, ...rest] = this.machines;
    if (first === undefined) return;
    await this.#startAgent(first, []);
    if (rest.length === 0) return;
    const invite = await command(this.commandFor(first.name, ["muster", "invite", "--ttl", "1h", "--json"]));
    const { token }: { token: string } = JSON.parse(invite);
    const join = ["--join", `${machineAddress4(first.index)}:${agentPort}`, "--invite", token];
    await Promise.all(rest.map((one) => this.#startAgent(one, join)));
    await untilAllJoined(this.machines.map((one) => this.#agentPlace(one, this.#mustBeOn(one))));
  }

  async #boot(one: LabMachine): Promise<void> {
    const namespace = this.#namespaceOf(one);
    // Use a new network namespace on each boot, because a power loss discards all network state.
    await this.#removeNetwork(one);
    await command(["ip", "netns", "add", namespace]);
    await plug(this.#switch, one.index, namespace);
    mkdirSync(this.#diskOf(one), { recursive: true, mode: 0o700 });
    const mark = machineMark(this.name, one.name);
    const pid = await boot({ name: one.name, mark, networkNamespace: namespace });
    writePid(this.#directory, one.name, pid);
    const disk = this.#lossyDiskOf(one);
    if (disk === undefined) return;
    await disk.mount(pid).catch(async (error: unknown) => {
      await powerOff(pid, this.#cgroupOf(one));
      throw error;
    });
    // The host does not see the mount, so a symbolic link below the mount point leads to the socket.
    const socket = this.socketOf(one.name);
    rmSync(socket, { force: true });
    symlinkSync(pathInMachine(pid, socket), socket);
  }

  async #removeNetwork(one: LabMachine): Promise<void> {
    await removeCable(this.#switch, one.index);
    await command(["ip", "netns", "del", this.#namespaceOf(one)], { mayFail: true });
  }

  async #startAgent(one: LabMachine, extra: readonly string[]): Promise<void> {
    const place = this.#agentPlace(one, this.#mustBeOn(one));
    const factor = this.#file.failureTimeoutFactor;
    await startAgent(place, [
      ...this.binaryOf(one.name),
      "up",
      // The host's settings file must not apply to the lab's machines.
      "--config",
      "/dev/null",
      ...["--data-dir", place.dataDirectory, "--name", one.name],
      ...["--listen", `${machineAddress4(one.index)}:${agentPort}`],
      ...["--cgroup-parent", `/${this.#cgroupOf(one)}`],
      ...this.#file.plainHttpRegistries.flatMap((registry) => ["--plain-http-registry", registry]),
      ...(this.#file.registryMirrors ?? []).flatMap((mirror) => ["--registry-mirror", mirror]),
      ...(this.#file.metricsListen === undefined ? [] : ["--metrics-listen", this.#file.metricsListen]),
      ...(this.#file.vmDir === undefined ? [] : ["--vm-dir", this.#file.vmDir]),
      ...(factor === undefined ? [] : ["--failure-timeout-factor", String(factor)]),
      ...extra,
    ]);
  }
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
