/** The waits for the exit codes of a daemon's containers, which continue across restarts of the daemon. */
import { writeFileSync } from "node:fs";
import { causeText } from "../../../model/causes/cause.ts";
import { pause } from "../../../ports/clock.ts";
import { readPid } from "../monitored/bundle/layout.ts";
import { killCgroup, type CgroupTree } from "../monitored/cgroups/cgroups.ts";
import { thawCgroup } from "../monitored/cgroups/freezer.ts";
import type { MonitoredContainer } from "../monitored/container-kind.ts";
import { pidExists } from "../../../linux/processes.ts";
import type { Daemon, DaemonOptions, DaemonPorts } from "./daemon.ts";
import { endRelay } from "./relay.ts";

/** The code that containerd and Docker also report for an unknown exit status. */
const unknownExitCode = 255;

interface ExitReporterPorts extends DaemonPorts {
  readonly daemon: Daemon;
  readonly tree: CgroupTree;
}

export class ExitReporter {
  readonly #ports: ExitReporterPorts;
  readonly #options: DaemonOptions;
  readonly #waits = new Map<string, AbortController>();

  constructor(ports: ExitReporterPorts, options: DaemonOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Passes the container's exit code to its relay, once the program has exited. */
  add(container: MonitoredContainer): void {
    if (this.#waits.has(container.id)) return;
    const wait = new AbortController();
    this.#waits.set(container.id, wait);
    this.#report(container, wait).catch((error: unknown) => {
      this.#ports.log.warn("cannot record the exit of a container", {
        container: container.id,
        error: String(error),
      });
    });
  }

  remove(id: string): void {
    this.#waits.get(id)?.abort();
    this.#waits.delete(id);
  }

  close(): void {
    for (const id of this.#waits.keys()) this.remove(id);
  }

  async #report(container: MonitoredContainer, wait: AbortController): Promise<void> {
    const { daemon, tree } = this.#ports;
    const code = await Promise.race([
      this.#exitCode(container, wait.signal),
      this.#overdue(container, wait.signal),
    ]);
    if (code !== undefined) {
      const signal = AbortSignal.any([wait.signal, AbortSignal.timeout(this.#options.requestTimeoutMs)]);
      // The exit code is valid even if the container has since been deleted with its output.
      await daemon.drain?.(container, signal).catch(() => undefined);
    }
    if (wait.signal.aborted) return;
    wait.abort();
    try {
      // A daemon that has lost a container may have left its processes running.
      killCgroup(tree, container.cgroup);
      thawCgroup(tree, container.cgroup);
      const message = causeText("daemon-lost-container", { daemon: daemon.name });
      if (code === undefined) writeFileSync(container.paths.ended, message);
    } finally {
      endRelay(container.paths, code ?? unknownExitCode);
    }
  }

  async #exitCode(container: MonitoredContainer, signal: AbortSignal): Promise<number | undefined> {
    const { clock, daemon, log } = this.#ports;
    for (let attempt = 0; !signal.aborted; attempt += 1)
      try {
        return await daemon.wait(container, signal);
      } catch (error) {
        const fields = { container: container.id, error: String(error) };
        if (attempt === 0 && !signal.aborted)
          log.info("cannot watch a container in its daemon; retrying", fields);
        await pause(clock, this.#options.retryMs, signal);
      }
    return undefined;
  }

  /** Resolves when the program has been gone for the grace period. */
  async #overdue({ paths }: MonitoredContainer, signal: AbortSignal): Promise<undefined> {
    const { clock } = this.#ports;
    const { graceMs } = this.#options;
    const pid = readPid(paths.pid);
    if (pid !== undefined) while (!signal.aborted && pidExists(pid)) await pause(clock, graceMs / 3, signal);
    await pause(clock, graceMs, signal);
    return undefined;
  }
}
