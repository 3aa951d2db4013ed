/**
 * A fleet on one computer. Every lab machine runs the real binary in its own Linux namespaces, and all
 * machines are connected to one switch. Machines outlive the process that created them, and later processes
 * find the lab by its directory.
 */
import { existsSync, mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { nodeOptions } from "../cli/machine/agent/up-settings.ts";
import { MusterClient } from "../client/muster-client.ts";
import { prepareCgroups, processesByContainer, removeCgroups, thawCgroups } from "./cgroups.ts";
import { command } from "./command.ts";
import { createSystemDirectories, installedProgram, mountSystemDirectories } from "./empty-machine.ts";
import { wireguardProblem } from "../adapters/fabrics/host/wireguard/preflight.ts";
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
import {
  agentPids,
  keepsRunning,
  killAgent,
  startAgent,
  untilAllJoined,
  type AgentLocation,
} from "./machine-agent.ts";
import { boot, inMachine, isMachine, machineMark, pathInMachine, powerOff, suspend } from "./machine.ts";
import { createRouter, plugIntoRouter, unplugFromRouter } from "./router.ts";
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
import {
  addressOf,
  agentFlags,
  agentSettings,
  initialMembers,
  labFileOf,
  machinesOf,
  type LabMachine,
  type LabUpOptions,
} from "./lab-config.ts";

export interface MachineStatus {
  readonly name: string;
  readonly address: string;
  /** The outside address of the router, for a machine behind NAT. */
  readonly routerAddress?: string;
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
    const { signal } = up;
    const file = labFileOf(place.name, up);
    const lab = new Lab(place.directory, file);
    for (const name of [...(up.behindNat ?? []), ...(up.empty ?? [])]) lab.machine(name);
    const members = initialMembers(file);
    prepareCgroups();
    writeLabFile(place.directory, file);
    try {
      for (const [name, program] of up.programs ?? [])
        writeProgram(place.directory, lab.machine(name).name, program);
      await createSwitch(lab.#switch);
      for (const one of lab.machines) await lab.#prepare(one);
      const boots = lab.machines.map((one) => lab.#boot(one));
      // The cleanup after a failed boot must not race with the other boots.
      await Promise.allSettled(boots);
      await Promise.all(boots);
      signal?.throwIfAborted();
      await lab.#formFleet(members);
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
    return machinesOf(this.#file);
  }

  /** Returns the command that runs a machine's agent and CLI. */
  binaryOf(name: string): readonly string[] {
    const one = this.machine(name);
    const program = readProgram(this.#directory, one.name) ?? installedProgram(this.#systemRootOf(one));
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
        address: addressOf(one),
        ...(one.isBehindNat ? { routerAddress: machineAddress4(one.index) } : {}),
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
   * Returns the command line that runs `args` on a machine, on the switch, or on a router such as `r3`. A
   * leading `muster` is replaced by the machine's own binary, which connects to that machine's agent.
   */
  commandFor(name: string, args: readonly string[], workingDirectory = "/"): readonly string[] {
    const [first = "sh", ...rest] = args;
    const routed = this.machines.find((one) => one.isBehindNat && name === `r${one.index}`);
    const binary = name === switchName || routed !== undefined ? this.#file.binary : this.binaryOf(name);
    const argv = first === "muster" ? [...binary, ...rest] : [first, ...rest];
    if (name === switchName) return inNamespace(this.#switch.namespace, argv);
    if (routed !== undefined) return inNamespace(this.#routerOf(routed), argv);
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
    await Promise.all(
      victims.map(({ one }) =>
        one.isBehindNat ? unplugFromRouter(this.#routerOf(one)) : unplug(this.#switch, one.index),
      ),
    );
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
    if (this.hasAgent(name)) await this.#startAgent(one, []);
  }

  /** Returns false for an empty machine that has not joined a fleet. The machine must be on. */
  hasAgent(name: string): boolean {
    return !this.machine(name).isEmpty || existsSync(this.pathOf(name, "/var/lib/muster/identity"));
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
    if (await keepsRunning(this.#agentPlace(one, this.#mustBeOn(one)))) {
      throw new LabError(`the agent of ${one.name} is already running`, {
        code: "agent-state",
        machine: one.name,
        isRunning: true,
      });
    }
    if (!this.hasAgent(name))
      throw new LabError(
        `machine ${name} is empty, and has not joined a fleet`,
        { code: "agent-state", machine: name, isRunning: false },
        { next: `start an agent with: muster lab exec ${name} -- muster up --detach` },
      );
    if (program !== undefined) writeProgram(this.#directory, one.name, program);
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

  get #switch(): SwitchOptions {
    return { namespace: `${labPrefix(this.name)}-sw` };
  }

  #namespaceOf(one: LabMachine): string {
    return `${labPrefix(this.name)}-${one.name}`;
  }

  #routerOf(one: LabMachine): string {
    return `${labPrefix(this.name)}-r${one.index}`;
  }

  #systemRootOf(one: LabMachine): string {
    return join(this.#directory, `${one.name}.root`);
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
      isEmpty: one.isEmpty,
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

  async #formFleet(members: readonly LabMachine[]): Promise<void> {
    const [first, ...rest] = members;
    if (first === undefined) return;
    await this.#startAgent(first, []);
    if (rest.length === 0) return;
    const { token } = await new MusterClient(this.socketOf(first.name)).invite(3_600_000, false);
    const scheme = this.#file.transport?.includes("tls") === false ? "ws://" : "";
    const join = ["--join", `${scheme}${machineAddress4(first.index)}:${agentPort}`, "--invite", token];
    await Promise.all(rest.map((one) => this.#startAgent(one, join)));
    await untilAllJoined(members.map((one) => this.#agentPlace(one, this.#mustBeOn(one))));
  }

  /** Creates the parts of a machine that survive a power cut. */
  async #prepare(one: LabMachine): Promise<void> {
    const { hasRandomPorts = false } = this.#file;
    await this.#lossyDiskOf(one)?.format();
    if (one.isBehindNat)
      await createRouter(this.#switch, { namespace: this.#routerOf(one), index: one.index, hasRandomPorts });
    if (one.isEmpty)
      await createSystemDirectories(this.#systemRootOf(one), {
        cgroupParent: `/${this.#cgroupOf(one)}`,
        ...agentSettings(this.#file),
        ...(wireguardProblem() === undefined ? {} : { encryption: "off" }),
      });
  }

  async #boot(one: LabMachine): Promise<void> {
    const namespace = this.#namespaceOf(one);
    // Use a new network namespace on each boot, because a power loss discards all network state.
    await this.#removeNetwork(one);
    await command(["ip", "netns", "add", namespace]);
    if (one.isBehindNat) await plugIntoRouter(this.#routerOf(one), namespace);
    else await plug(this.#switch, one.index, namespace);
    mkdirSync(this.#diskOf(one), { recursive: true, mode: 0o700 });
    const mark = machineMark(this.name, one.name);
    const pid = await boot({ name: one.name, mark, networkNamespace: namespace });
    writePid(this.#directory, one.name, pid);
    const disk = this.#lossyDiskOf(one);
    try {
      await disk?.mount(pid);
      if (one.isEmpty) await mountSystemDirectories(pid, this.#systemRootOf(one), this.#diskOf(one));
    } catch (error) {
      await powerOff(pid, this.#cgroupOf(one));
      throw error;
    }
    if (disk === undefined) return;
    // The host does not see the mount, so a symbolic link below the mount point leads to the socket.
    const socket = this.socketOf(one.name);
    rmSync(socket, { force: true });
    symlinkSync(pathInMachine(pid, socket), socket);
  }

  async #removeNetwork(one: LabMachine): Promise<void> {
    if (one.isBehindNat) await unplugFromRouter(this.#routerOf(one));
    else await removeCable(this.#switch, one.index);
    await command(["ip", "netns", "del", this.#namespaceOf(one)], { mayFail: true });
  }

  async #startAgent(one: LabMachine, extra: readonly string[]): Promise<void> {
    const place = this.#agentPlace(one, this.#mustBeOn(one));
    // An empty machine has the lab's settings in its own settings file.
    if (one.isEmpty) return startAgent(place, [...this.binaryOf(one.name), "up"]);
    await startAgent(place, [
      ...this.binaryOf(one.name),
      "up",
      // The host's settings file must not apply to the lab's machines.
      "--config",
      "/dev/null",
      ...["--data-dir", place.dataDirectory, "--name", one.name],
      ...["--listen", `${addressOf(one)}:${agentPort}`],
      ...["--cgroup-parent", `/${this.#cgroupOf(one)}`],
      ...agentFlags(this.#file),
      ...extra,
    ]);
  }
}
