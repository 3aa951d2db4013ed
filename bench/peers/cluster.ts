/** Three lab machines for any orchestrator. Their switch has no connection to another network. */
import { closeSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { command } from "../../src/lab/command.ts";
import { labPrefix, removeLeftovers } from "../../src/lab/leftovers.ts";
import { boot, inMachine, machineMark, powerOff } from "../../src/lab/machine.ts";
import { createSwitch, inNamespace, machineAddress4, plug, unplug } from "../../src/lab/switch.ts";
import { errorMessage } from "../../src/model/error-message.ts";
import { createCgroup } from "./cgroups.ts";
import { now, ReplicaEvents } from "./replica-events.ts";

export interface Machine {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  readonly disk: string;
  readonly cgroup: string;
  /** The machine's init process. */
  readonly pid: number;
  /** The prefix that runs a command on the machine. */
  readonly enter: readonly string[];
}

const setupTimeoutSeconds = 180;
const cgroupNamespace = "/run/cgroup-namespace";

/** Returns the prefix that runs a command in the cgroups of these `cgroup.procs` files. */
function inCgroups(files: readonly string[]): string[] {
  const script = 'while [ "$1" != -- ]; do echo 0 >"$1"; shift; done; shift; exec "$@"';
  return ["sh", "-ec", script, "sh", ...files, "--"];
}

export class Cluster {
  readonly machines: Machine[] = [];
  readonly cgroup: string;
  readonly logs: string;
  readonly events: ReplicaEvents;
  readonly #name: string;
  readonly #directory: string;
  readonly #switch: { readonly namespace: string };
  readonly #signal: AbortSignal;

  constructor(name: string, parentDirectory: string, signal: AbortSignal) {
    this.#name = name;
    this.#directory = join(parentDirectory, name);
    this.#signal = signal;
    this.cgroup = labPrefix(name);
    this.logs = join(this.#directory, "logs");
    this.#switch = { namespace: `${this.cgroup}-switch` };
    this.events = new ReplicaEvents(this.cgroup);
    mkdirSync(this.logs, { recursive: true });
  }

  /** The machine that receives the API requests. */
  get first(): Machine {
    if (this.machines[0] === undefined) throw new Error("the cluster has not booted");
    return this.machines[0];
  }

  async boot(): Promise<void> {
    createCgroup(this.cgroup);
    await createSwitch(this.#switch);
    for (const index of [1, 2, 3]) {
      const name = `n${index}`;
      const [disk, cgroup] = [join(this.#directory, name), join(this.cgroup, name)];
      const networkNamespace = `${this.cgroup}-${name}`;
      mkdirSync(disk);
      await command(["ip", "netns", "add", networkNamespace]);
      await plug(this.#switch, index, networkNamespace);
      const pid = await boot({ name, mark: machineMark(this.#name, name), networkNamespace });
      await command(inMachine(pid, ["touch", cgroupNamespace]));
      const isolate = ["unshare", `--cgroup=${cgroupNamespace}`, "bash", join(import.meta.dir, "isolate.sh")];
      await command([...inCgroups(createCgroup(cgroup)), ...inMachine(pid, isolate)]);
      const daemons = createCgroup(join(cgroup, "daemons"));
      for (const file of daemons) writeFileSync(file, String(pid));
      // The caller's environment could configure a daemon, or name a proxy.
      const clean = ["env", "-i", `PATH=${process.env["PATH"]}`, `HOME=${disk}`];
      const enter = [
        ...inCgroups(daemons),
        ...inMachine(pid, ["nsenter", `--cgroup=${cgroupNamespace}`, ...clean]),
      ];
      this.machines.push({ index, name, address: machineAddress4(index), disk, cgroup, pid, enter });
    }
  }

  /** Starts a daemon. With `restarts`, the daemon starts again after each exit, as under a service manager. */
  start(machine: Machine, args: readonly string[], { restarts = false } = {}): void {
    const loop = restarts ? ["sh", "-c", 'while :; do "$@"; sleep 1; done', "sh"] : [];
    this.#spawn(`${machine.name}-${basename(args[0] ?? "")}`, [...machine.enter, ...loop, ...args]);
  }

  run(machine: Machine, args: readonly string[]): Promise<string> {
    return command([...machine.enter, ...args]);
  }

  startOnSwitch(args: readonly string[]): void {
    this.#spawn(`switch-${args[0]}`, inNamespace(this.#switch.namespace, args));
  }

  runOnSwitch(args: readonly string[]): Promise<string> {
    return command(inNamespace(this.#switch.namespace, args));
  }

  /** Writes a file to the machine's disk, an object as JSON. Returns the path. */
  write(machine: Machine, name: string, content: string | object): string {
    const path = join(machine.disk, name);
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    return path;
  }

  /** Returns a Unix socket that leads to a TCP port of the machine. */
  relay({ disk, address }: Machine, port: number): string {
    const socket = join(disk, `${port}.sock`);
    this.startOnSwitch(["socat", `UNIX-LISTEN:${socket},fork`, `TCP:${address}:${port},nodelay`]);
    return socket;
  }

  /** Takes the links down first, so that no FIN or RST reaches the other machines. */
  async cutPower(machines: readonly Machine[]): Promise<void> {
    await Promise.all(machines.map(({ index }) => unplug(this.#switch, index)));
    await Promise.all(machines.map(({ pid, cgroup }) => powerOff(pid, cgroup)));
  }

  /** Rejects if the run is interrupted. */
  sleep(seconds: number): Promise<void> {
    return setTimeout(seconds * 1000, undefined, { signal: this.#signal });
  }

  /** Repeats `attempt` while it throws or returns false. */
  async until(what: string, attempt: () => unknown): Promise<void> {
    let reason = "";
    for (const deadline = now() + setupTimeoutSeconds; now() < deadline; await this.sleep(0.2)) {
      try {
        if ((await attempt()) !== false) return;
        reason = "";
      } catch (error) {
        reason = `: ${errorMessage(error)}`;
      }
    }
    throw new Error(`timed out after ${setupTimeoutSeconds} s waiting until ${what}${reason}`);
  }

  async remove(): Promise<void> {
    this.events.close();
    await removeLeftovers(this.#name);
    // With the mount option `discard`, each unlink may wait for the disk, and an image has thousands of files.
    const unlinkAll = 'find "$1" -xdev -type f -print0 | xargs -0r -P 32 -n 100 rm -f';
    await command(["sh", "-c", unlinkAll, "sh", this.#directory]);
    await rm(this.#directory, { recursive: true, force: true });
  }

  #spawn(logName: string, args: string[]): void {
    const log = openSync(join(this.logs, `${logName}.log`), "a");
    Bun.spawn(args, { stdio: ["ignore", log, log], detached: true }).unref();
    closeSync(log);
  }
}
