/**
 * Delegated systemd scopes that outlive the agent. systemd removes an empty scope, so a placeholder process keeps
 * each scope alive.
 */
import { existsSync, mkdirSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { basename } from "node:path";
import { isErrno, readIfExists } from "../../../../linux/files.ts";
import { sendSignal, SIGKILL } from "../../../../linux/processes.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import { cgroupProcesses, type CgroupTree, readCgroupTree } from "./cgroups.ts";

export interface SystemdOptions {
  /** A path that exists if the machine runs systemd; see sd_booted(3). */
  readonly systemdMark: string;
  readonly runProgram: string;
  readonly controlProgram: string;
}

export const systemdDefaults: SystemdOptions = {
  systemdMark: "/run/systemd/system",
  runProgram: "systemd-run",
  controlProgram: "systemctl",
};

/** The placeholder's cgroup within the scope. */
const placeholderGroup = "keeper";
const placeholderCommand = ["sleep", "2147483647"];
/** systemd's default for a whole unit can be lower than the limit of one container. */
const noTaskLimit = "TasksMax=infinity";

/**
 * Returns a scope's possible unit names, the usual one first. systemd keeps an ended scope loaded while another unit
 * is ordered against it, and refuses to start that name again. The node's other scope and its halt unit can each
 * block one name.
 */
function namesOf(unit: string): readonly string[] {
  return [unit, ...[2, 3].map((number) => unit.replace(/\.scope$/, `-${number}.scope`))];
}

export function canUseSystemd({ systemdMark }: SystemdOptions): boolean {
  return existsSync(systemdMark) && process.getuid?.() === 0;
}

export class SystemdScope {
  readonly group: string;
  readonly unit: string;
  readonly #tree = readCgroupTree();

  private constructor(group: string) {
    this.group = group;
    this.unit = basename(group);
  }

  /** Reuses the scope of the node's previous agent, or starts a new scope with the properties. */
  static async open(
    unit: string,
    properties: readonly string[],
    options: SystemdOptions,
  ): Promise<SystemdScope> {
    const group = await groupOfUnit(unit, options);
    if (group !== undefined) {
      const scope = new SystemdScope(group);
      await scope.#ensurePlaceholder();
      // The scope's last process may have exited before the placeholder arrived.
      if ((await groupOfUnit(unit, options)) !== undefined) return scope;
      scope.release();
    }
    const started = await startScope(unit, properties, options);
    const scope = new SystemdScope(started.group);
    await scope.move(started.pid, placeholderGroup);
    return scope;
  }

  /** Moves a process into a child cgroup. Does nothing if the process or the scope is gone. */
  async move(pid: number, child: string): Promise<void> {
    // With cgroup v1, the scope exists only in the hierarchies that systemd manages. The OCI runtime adds it to
    // the cpuset hierarchy, where a new cgroup has no CPUs and refuses processes.
    const { mounts, controllers, isV2 } = this.#tree;
    for (const mount of mounts.filter((one) => isV2 || one !== controllers.get("cpuset"))) {
      const path = `${mount}${this.group}/${child}`;
      try {
        if (!existsSync(path)) mkdirSync(path);
        await writeFile(`${path}/cgroup.procs`, String(pid));
      } catch (error) {
        if (existsSync(`${mount}${this.group}`) && !isErrno(error, "ESRCH", "ENOENT", "ENODEV")) throw error;
      }
    }
  }

  /** Ends the placeholder, so that the scope ends with its last other process. */
  release(): void {
    for (const pid of this.#placeholders()) sendSignal(pid, SIGKILL);
  }

  #placeholders(): readonly number[] {
    return cgroupProcesses(this.#tree, `${this.group}/${placeholderGroup}`);
  }

  async #ensurePlaceholder(): Promise<void> {
    if (this.#placeholders().length > 0) return;
    const child = Bun.spawn(placeholderCommand, {
      cwd: "/",
      stdio: ["ignore", "ignore", "ignore"],
      detached: true,
    });
    child.unref();
    try {
      await this.move(child.pid, placeholderGroup);
    } finally {
      if (this.#placeholders().length === 0) child.kill();
    }
  }
}

/**
 * Returns the cgroup in which systemd sees a process. A machine with cgroup v2 can have an unused `name=systemd`
 * hierarchy too, for containers with an old systemd.
 */
export function systemdGroupOf({ isV2 }: CgroupTree, pid: number): string | undefined {
  const groups = readIfExists(`/proc/${pid}/cgroup`) ?? "";
  const named = isV2 ? null : /^\d+:name=systemd:(\/.*)$/m.exec(groups);
  return (named ?? /^0::(\/.*)$/m.exec(groups))?.[1];
}

/** Returns the cgroup of a running scope, whichever of its names the scope has. */
export async function groupOfUnit(unit: string, options: SystemdOptions): Promise<string | undefined> {
  const show = [options.controlProgram, "show", "--property=ControlGroup", "--value"];
  return /^\/.*$/m.exec((await runProgram([...show, ...namesOf(unit)])).stdout)?.[0];
}

/** Returns the new scope's cgroup, and the pid of its placeholder. */
async function startScope(
  unit: string,
  properties: readonly string[],
  options: SystemdOptions,
): Promise<{ readonly group: string; readonly pid: number }> {
  let detail: string | undefined;
  for (const name of namesOf(unit)) {
    const child = Bun.spawn(
      [
        ...[options.runProgram, "--scope", "--quiet", "--collect", `--unit=${name}`],
        ...["Delegate=yes", noTaskLimit, ...properties].map((property) => `--property=${property}`),
        ...["sh", "-c", `exec ${placeholderCommand.join(" ")} 2>/dev/null`],
      ],
      { cwd: "/", stdio: ["ignore", "ignore", "pipe"], detached: true },
    );
    child.unref();
    const stderr = await child.stderr.text();
    const group = systemdGroupOf(readCgroupTree(), child.pid);
    if (group?.endsWith(`/${name}`) === true) return { group, pid: child.pid };
    detail = stderr.trim();
  }
  throw new Error(`${options.runProgram}: ${detail || "no scope was created"}`);
}
