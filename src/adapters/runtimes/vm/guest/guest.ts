/** The agent's handle on one Linux guest. The handle has no state that a restarted agent would miss. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { Semaphore } from "../../../../linux/semaphore.ts";
import type { ExecRequest, ExecSession } from "../../../../model/container/exec.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { readCpuMicros } from "../../monitored/cgroups/cgroup-usage.ts";
import type { CgroupTree } from "../../monitored/cgroups/cgroups.ts";
import { isFrozen } from "../../monitored/cgroups/freezer.ts";
import type { MonitoredContainer } from "../../monitored/container-kind.ts";
import { describeFailure } from "../../monitored/runtime-failure.ts";
import { configText } from "../../oci/config/serialize.ts";
import { execProcess } from "../../oci/exec.ts";
import { vmPaths } from "../host/vm-paths.ts";
import { SessionPool } from "../sessions/session-pool.ts";
import { execScript } from "../sessions/session-script.ts";
import { ControlChannel, ScriptError } from "./control-channel.ts";
import { GuestCounters } from "./counters.ts";
import { guestFilePath } from "./guest-config.ts";
import { releaseScript, startScript } from "./program-lines.ts";
import { rewriteLines } from "./setup-lines.ts";
import { allOf } from "./shell.ts";

/** A rewrite must not delay the container's next operation, which may be a kill, for long. */
const rewriteTimeoutMs = 30_000;

export class Guest {
  readonly control: ControlChannel;
  readonly sessions: SessionPool;
  readonly counters: GuestCounters;
  readonly isFrozen: () => boolean;
  readonly #container: MonitoredContainer;
  readonly #sending = new Semaphore(1);

  constructor(container: MonitoredContainer, tree: CgroupTree, clock: Clock) {
    const { run } = vmPaths(container.paths);
    this.#container = container;
    this.isFrozen = () => isFrozen(tree, container.cgroup);
    this.control = new ControlChannel(run, clock);
    this.sessions = new SessionPool(run, this.control, clock);
    const hostCpuMicros = (): number => readCpuMicros(tree, container.cgroup);
    this.counters = new GuestCounters({
      clock,
      control: this.control,
      isFrozen: this.isFrozen,
      hostCpuMicros,
    });
  }

  /** Starts the program. Idempotent. */
  async start(): Promise<void> {
    try {
      await this.control.run(startScript);
    } catch (error) {
      throw error instanceof ScriptError
        ? describeFailure(this.#container.id, "start", error.message)
        : error;
    }
    await this.control.post(releaseScript);
  }

  /** Queues a script whose failure does not matter, because the guest has then stopped or will be killed. */
  notify(script: string): void {
    this.control.post(`{ ${script}\n} >/dev/null 2>&1`).catch(() => undefined);
  }

  exec(request: ExecRequest): Promise<ExecSession> {
    const { id, paths } = this.#container;
    const { terminal, hasInput = true } = request;
    const process = configText(execProcess(id, { ...paths, config: vmPaths(paths).guestConfig }, request));
    return this.sessions.open({ script: execScript(process, terminal !== undefined), hasInput, terminal });
  }

  /** Copies a changed file of the bundle directory into the guest. A frozen guest needs `sendStaleFiles` later. */
  async fileChanged(source: string): Promise<void> {
    const { paths } = this.#container;
    const { stale } = vmPaths(paths);
    await this.#sending.run(async () => {
      mkdirSync(stale, { recursive: true });
      writeFileSync(join(stale, encodeURIComponent(relative(paths.directory, source))), "");
    });
    await this.sendStaleFiles();
  }

  async sendStaleFiles(): Promise<void> {
    const { paths } = this.#container;
    const { stale } = vmPaths(paths);
    if (!existsSync(stale) || this.isFrozen()) return;
    await this.#sending.run(async () => {
      for (const name of readdirSync(stale)) {
        const source = join(paths.directory, decodeURIComponent(name));
        await this.control.run(
          allOf(rewriteLines(guestFilePath(paths, source), readFileSync(source))),
          rewriteTimeoutMs,
        );
        rmSync(join(stale, name));
      }
    });
  }

  close(): void {
    this.control.close();
    this.sessions.close();
  }
}
