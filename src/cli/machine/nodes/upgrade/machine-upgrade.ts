/** The upgrade of one machine, and its rollback. */
import { CommandFailure } from "../../../../client/failures.ts";
import type { FleetViews } from "../../../../client/queries/drain-preview.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { oldestProtocol } from "../../../../model/fleet/protocol.ts";
import { reportsOf } from "../../../terminal/failure.ts";
import type { Fleet } from "./fleet.ts";
import { isUp, problemsOf, type Baseline } from "./health.ts";
import {
  runsBuild,
  Superseded,
  type Build,
  type Inspection,
  type Machine,
  type UpgradeRecord,
} from "./machine.ts";
import { refuseOtherUpgrade, refuseQuorumLoss, type CheckedMachine } from "./preflight.ts";
import { canGoBack, isLastOnProtocol } from "./releases.ts";

export interface UpgradeOptions {
  readonly fleet: Pick<Fleet, "read" | "setLabel" | "until">;
  readonly baseline: Baseline;
  readonly reboots: boolean;
  readonly isForced: boolean;
  /** The IDs of the unfinished nodes that this run completes. */
  readonly resumed: readonly string[];
  readonly signal: AbortSignal;
}

/** An entry in the output of `--json`. */
export interface UpgradedNode {
  readonly host: string;
  readonly id: string;
  readonly name: string;
  readonly from: string;
  readonly to: string;
  readonly result: "upgraded" | "unchanged";
  readonly rebooted: boolean;
  /** Always empty. The field stays for scripts that read it. */
  readonly warnings: readonly string[];
}

/** `before` lets gossip deliver another run's label. `after` catches an agent that crashes soon after its start. */
const stableSeconds = { before: 2, after: 10 };

export async function upgradeMachine(
  checked: CheckedMachine,
  options: UpgradeOptions,
): Promise<UpgradedNode> {
  const { machine, node, isUnfinished } = checked;
  const target = await machine.stage();
  const found = await machine.inspect();
  const agent = found.record?.agent ?? found.agent;
  if (agent === undefined) throw agentStopped(machine);
  const reboots = options.reboots && !(found.hasRebooted && runsBuild(found, target));
  const protocol = found.record?.protocol ?? node.protocol ?? oldestProtocol;
  const record = { agent, protocol, baseline: options.baseline };
  const upgrade = new MachineUpgrade(checked, record, target, options);
  if (isUnfinished || found.record !== undefined || reboots || !runsBuild(found, target)) {
    await machine.claim(record);
    await upgrade.run(found, reboots);
  }
  return {
    host: machine.url,
    id: node.id,
    name: node.name,
    from: agent.build.version,
    to: target.version,
    result: runsBuild({ ...found, agent, isInstalled: true }, target) ? "unchanged" : "upgraded",
    rebooted: options.reboots,
    warnings: [],
  };
}

class MachineUpgrade {
  readonly #machine: Machine;
  readonly #node: CheckedMachine["node"];
  readonly #previous: Build;
  readonly #previousProtocol: number;
  readonly #target: Build;
  readonly #options: UpgradeOptions;
  /** Whether this run or an earlier one may have restarted the agent. */
  #isChanged = false;
  /** False for the last machine of a release, whose new agent lets the fleet use a new protocol. */
  #canGoBack = false;

  constructor(
    { machine, node }: CheckedMachine,
    record: UpgradeRecord,
    target: Build,
    options: UpgradeOptions,
  ) {
    this.#machine = machine;
    this.#node = node;
    this.#previous = record.agent.build;
    this.#previousProtocol = record.protocol;
    this.#target = target;
    this.#options = options;
  }

  async run(found: Inspection, reboots: boolean): Promise<void> {
    try {
      await this.#apply(found, reboots);
    } catch (error) {
      if (error instanceof Superseded || this.#options.signal.aborted) throw error;
      const outcome = await this.#undo().catch((cause: unknown) => {
        if (cause instanceof Superseded) throw cause;
        return `the upgrade of ${this.#node.name} is unfinished, and could not be rolled back: ${errorMessage(cause)}`;
      });
      const [report] = reportsOf(error);
      if (report === undefined) throw error;
      throw new CommandFailure({
        ...report.problem,
        places: [...(report.problem.places ?? []), { message: outcome }],
      });
    }
    await this.#finish();
  }

  async #apply(found: Inspection, reboots: boolean): Promise<void> {
    const machine = this.#machine;
    const installs = !runsBuild(found, this.#target);
    this.#isChanged = found.record !== undefined && !runsBuild(found, this.#previous);
    const { nodes } = await this.#options.fleet.read();
    this.#canGoBack =
      canGoBack(nodes, this.#node.id, this.#previous.version, this.#target.version) &&
      !isLastOnProtocol(nodes, this.#node.id, this.#previousProtocol);
    if (found.record !== undefined) await machine.report("continuing an unfinished upgrade");
    if (installs) {
      // A build that replaces a faulty one cannot wait for a healthy fleet.
      if (!this.#isChanged) await this.#prepareRestart();
      await machine.report(`installing ${this.#target.version}, and restarting the agent`);
      this.#isChanged = true;
      await machine.install(this.#canGoBack);
    }
    const pid = installs || found.record !== undefined ? await this.#verify() : undefined;
    if (!reboots) return;
    await this.#prepareRestart(pid);
    await machine.report("rebooting");
    this.#isChanged = true;
    await machine.reboot(found.bootId);
    await this.#verify();
  }

  /** With `pid`, rejects if that agent exits meanwhile. */
  async #prepareRestart(pid?: string): Promise<void> {
    const { fleet, resumed, isForced } = this.#options;
    const { id } = this.#node;
    await fleet.setLabel(id, true);
    const views = await this.#untilHealthy(
      stableSeconds.before,
      ({ nodes }) => {
        refuseOtherUpgrade(nodes, [id, ...resumed]);
        return [];
      },
      pid,
    );
    if (!isForced) refuseQuorumLoss(views, this.#node);
  }

  /** Returns the pid of the agent that has passed the checks. */
  async #verify(): Promise<string> {
    const machine = this.#machine;
    const { id, name } = this.#node;
    await machine.report("checking the fleet's health");
    const pid = (await machine.probe()) ?? "none";
    await this.#untilHealthy(
      stableSeconds.after,
      ({ nodes }) => (nodes.some((one) => one.id === id && isUp(one)) ? [] : [`${name} has not rejoined`]),
      pid,
    );
    if (!runsBuild(await machine.inspect(), this.#target)) throw agentStopped(machine);
    return pid;
  }

  /** With `pid`, rejects as soon as that process is no longer the agent. */
  #untilHealthy(
    seconds: number,
    otherProblems: (fleet: FleetViews) => readonly string[],
    pid?: string,
  ): Promise<FleetViews> {
    const machine = this.#machine;
    return this.#options.fleet.until({
      stableSeconds: seconds,
      report: machine.report,
      problemsOf: (views) => [...otherProblems(views), ...problemsOf(views, this.#options.baseline)],
      async check() {
        if ((await machine.probe()) !== pid && pid !== undefined) throw agentStopped(machine);
      },
    });
  }

  /** Returns a sentence about the state in which the machine is left. */
  async #undo(): Promise<string> {
    const machine = this.#machine;
    const { name } = this.#node;
    const { version, digest } = this.#previous;
    if (this.#isChanged) {
      const found = await machine.inspect();
      if (!this.#canGoBack && (await this.#hasAnnouncedRelease(found)))
        return `${name} keeps ${this.#target.version}: it was the last machine with ${version}, which may be unable to read the data that the fleet has stored since`;
      if (digest === this.#target.digest && this.#previous.packageVersion === this.#target.packageVersion)
        return `${name} still has ${version}, and its upgrade is unfinished`;
      await machine.report(`rolling back to ${version}`);
      await machine.rollBack();
      if ((await machine.inspect()).agent?.build.digest !== digest) throw agentStopped(machine);
    }
    const outcome = `${name} ${this.#isChanged ? "is back on" : "still runs"} ${version}`;
    return this.#finish().then(
      () => outcome,
      (error: unknown) => `${outcome}, but is still marked as unfinished: ${errorMessage(error)}`,
    );
  }

  /** An agent can reach its peers before its API responds, so the fleet is asked too. */
  async #hasAnnouncedRelease({ hasStarted, agent }: Inspection): Promise<boolean> {
    if (hasStarted || agent?.build.digest === this.#target.digest) return true;
    const views = await this.#options.fleet.read().catch(() => undefined);
    const listed = views?.nodes.find(({ id }) => id === this.#node.id);
    return (listed?.protocol ?? oldestProtocol) > this.#previousProtocol;
  }

  async #finish(): Promise<void> {
    // The probe rejects if the label now belongs to a later run.
    await this.#machine.probe();
    await this.#options.fleet.setLabel(this.#node.id, false);
    await this.#machine.release();
  }
}

function agentStopped({ url }: Machine): CommandFailure {
  return new CommandFailure({
    code: "failed",
    message: `the agent on ${url} has exited, restarted or stopped responding`,
    next: "read its log with journalctl -u muster, or in agent.log in its data directory; then run the command again",
  });
}
