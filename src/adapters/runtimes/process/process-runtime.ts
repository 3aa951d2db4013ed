/**
 * The process runtime: runs host programs without an image. Each has its own cgroup and session, and a conmon
 * that records its log and exit code. A short shell script acts as conmon's OCI runtime and starts the
 * launcher (launch.ts), which waits on a FIFO and then execs the program.
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { defined } from "../../../model/assert.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { Clock } from "../../../ports/clock.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import { endedSession } from "../failed-exec-session.ts";
import { readPid, type BundlePaths } from "../monitored/bundle/layout.ts";
import { createCgroup } from "../monitored/cgroups/create-cgroup.ts";
import type { CgroupTree } from "../monitored/cgroups/cgroups.ts";
import type { ConmonResult } from "../monitored/conmon.ts";
import type { ContainerKind, MonitoredContainer, NewContainer } from "../monitored/container-kind.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { monitoredContainersDefaults, type MonitoredContainersOptions } from "../monitored/options.ts";
import { hasThreads, livesInCgroup, livesWithArgument, sendSignal } from "../../../linux/processes.ts";
import { badCommand, failed } from "../monitored/runtime-failure.ts";
import { openGate } from "./start-gate.ts";
import { execRequestOf, launchRequestOf } from "./launch-plan.ts";
import { launchRequestSchema, type LaunchRequest } from "./launch-request.ts";
import { startExec } from "./process-exec.ts";
import { unsupportedIn } from "../unsupported-spec.ts";

export interface ProcessRuntimePorts {
  readonly clock: Clock;
  readonly log: Logger;
}

export interface ProcessRuntimeOptions extends MonitoredContainersOptions {
  /** Command line that starts the launcher. The path of its request file is appended. */
  readonly launchCommand: readonly string[];
}

export const processRuntimeDefaults = monitoredContainersDefaults;

export function processRuntime(
  ports: ProcessRuntimePorts,
  options: ProcessRuntimeOptions,
): MonitoredContainers {
  return new MonitoredContainers(
    { ...ports, openKind: ({ tree }) => new ProcessContainers(ports.clock, tree, options) },
    options,
  );
}

/**
 * The script that conmon runs as `runtime create`: starts the remaining arguments in the background and
 * writes the pid. A shell gives background jobs /dev/null as stdin, so the real stdin is passed through
 * descriptor 3.
 */
const createScript = 'exec 3<&0; "$@" <&3 3<&- & printf %s "$!" >"$0"';

class ProcessContainers implements ContainerKind {
  readonly #clock: Clock;
  readonly #tree: CgroupTree;
  readonly #options: ProcessRuntimeOptions;
  #execs = 0;

  constructor(clock: Clock, tree: CgroupTree, options: ProcessRuntimeOptions) {
    this.#clock = clock;
    this.#tree = tree;
    this.#options = options;
  }

  async make({ id, spec, paths, cgroup, open, monitor }: NewContainer): Promise<ConmonResult> {
    const refused = unsupportedIn(spec, "process");
    if (refused !== undefined) throw badCommand(id, refused);
    const { launchCommand, pidsMax } = this.#options;
    const plan = launchRequestOf(spec, { gate: gatePath(paths), pidsMax });
    if (!plan.ok) throw badCommand(id, plan.detail);
    open();
    const groupFiles = createCgroup(this.#tree, cgroup, plan.request.limits);
    const request = { ...plan.request, groupFiles: [...groupFiles] };
    writeFileSync(paths.config, JSON.stringify(request), { mode: 0o600 });
    const runtimeArgs = ["-c", createScript, paths.pid, ...launchCommand, paths.config];
    return monitor({ runtimePath: "/bin/sh", runtimeArgs }).create();
  }

  async begin({ id, paths, cgroup }: MonitoredContainer): Promise<void> {
    const pid = defined(readPid(paths.pid), "a created container has a process");
    // Recreate the cgroup. It has been empty since `make`, so it may have been removed along with its
    // parents.
    createCgroup(this.#tree, cgroup, launchRequestIn(paths).limits);
    // The launcher has exec'd the program once the request file is no longer among the process's arguments.
    // The arguments are also empty while the launcher itself is being exec'd, so require that the process has
    // joined the cgroup too.
    const hasLeft = (): boolean =>
      existsSync(paths.exit) ||
      !hasThreads(pid) ||
      (livesInCgroup(pid, cgroup) && !livesWithArgument(pid, paths.config));
    if (!(await openGate(gatePath(paths), hasLeft, this.#clock)))
      throw failed(id, "start", "the launcher process did not start the program in time");
  }

  async signal(_container: MonitoredContainer, pid: number, signal: number): Promise<void> {
    sendSignal(pid, signal);
  }

  async exec({ paths }: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    const plan = execRequestOf(launchRequestIn(paths), request);
    if (!plan.ok) return endedSession(plan.detail, request.terminal !== undefined, false);
    this.#execs += 1;
    const file = join(paths.directory, `exec-${process.pid}-${this.#execs}`);
    return startExec([...this.#options.launchCommand, file], file, plan.request, request);
  }

  copyTarget({ id }: MonitoredContainer, path: string): never {
    const detail = "a program in the process runtime has no file system of its own";
    throw new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
      code: "bad-path",
      id,
      path,
      detail,
    });
  }

  async release(): Promise<void> {}

  async close(): Promise<void> {}
}

function launchRequestIn(paths: BundlePaths): LaunchRequest {
  return v.parse(launchRequestSchema, JSON.parse(readFileSync(paths.config, "utf8")));
}

function gatePath(paths: BundlePaths): string {
  return join(paths.directory, "gate");
}
