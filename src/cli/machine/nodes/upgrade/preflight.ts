/** The checks of all hosts, before `node upgrade` changes the first one. */
import { CommandFailure, Interrupted } from "../../../../client/failures.ts";
import type { FleetViews } from "../../../../client/queries/drain-preview.ts";
import { oldestProtocol } from "../../../../model/fleet/protocol.ts";
import { encryptionProtocol } from "../../../../model/network/encryption.ts";
import type { NetworkView } from "../../../../model/network/network-views.ts";
import { shortList } from "../../../../model/short-list.ts";
import type { NodeView } from "../../../../model/views.ts";
import { SeveralFailures } from "../../../terminal/failure.ts";
import { upgradeLabel } from "./fleet.ts";
import { isUp, quorumsAtRisk } from "./health.ts";
import { runsBuild, type Inspection, type Machine } from "./machine.ts";
import { refusePlainTraffic } from "./plain-traffic.ts";
import { releaseProblem } from "./releases.ts";

export interface PreflightOptions {
  readonly reboots: boolean;
  readonly isForced: boolean;
  /** The boot ID of the client's computer. */
  readonly ownBootId: string;
  readonly network: () => Promise<NetworkView>;
}

export interface CheckedMachine {
  readonly machine: Machine;
  readonly found: Inspection;
  readonly node: NodeView;
  readonly isUnfinished: boolean;
}

/** Uploads the new build, and returns the machines, with an unfinished one first. Rejects with the problems of all hosts. */
export async function checkMachines(
  machines: readonly Machine[],
  fleet: FleetViews,
  options: PreflightOptions,
): Promise<readonly CheckedMachine[]> {
  const all = await mapAll(machines, (machine) => checkAgent(machine, fleet.nodes, options));
  // Two hosts may be names of the same machine.
  const checked = [...new Map(all.map((one) => [one.node.id, one])).values()];
  refuseOtherUpgrade(
    fleet.nodes,
    checked.map(({ node }) => node.id),
  );
  const isResumed = checked.some(({ isUnfinished }) => isUnfinished);
  const older = new Set(
    fleet.nodes.flatMap(({ id, protocol = oldestProtocol }) => (protocol < encryptionProtocol ? id : [])),
  );
  const leavesOlder = await mapAll(checked, async ({ machine, found, node }) => {
    const build = await machine.stage();
    const problem = releaseProblem(fleet.nodes, node, build.version);
    if (problem !== undefined) throw new CommandFailure({ code: "unsupported", ...problem });
    // The unfinished machine may be the voter that is down. Each machine is checked again at its turn.
    if (!options.isForced && !isResumed && (options.reboots || !runsBuild(found, build)))
      refuseQuorumLoss(fleet, node);
    return older.has(node.id) && !runsBuild(found, build);
  });
  if (!isResumed && leavesOlder.includes(true)) refusePlainTraffic(await options.network(), older);
  return checked.toSorted((a, b) => Number(b.isUnfinished) - Number(a.isUnfinished));
}

async function checkAgent(
  machine: Machine,
  nodes: readonly NodeView[],
  options: PreflightOptions,
): Promise<CheckedMachine> {
  const refusal = (reason: string, next: string): Error =>
    new CommandFailure({ code: "conflict", message: `${machine.url} ${reason}`, next });
  const found = await machine.inspect();
  const agent = found.agent ?? found.record?.agent;
  if (agent === undefined)
    throw refusal(
      "has no agent that responds",
      `start one with muster node add ${machine.url}, or leave the machine out`,
    );
  const node = nodes.find(({ id }) => id === agent.id);
  if (node === undefined)
    throw refusal("is not a member of this fleet", "select its fleet with --host or --context");
  // A repeated run would take the agent's exit for a failure, and roll the machine back.
  if (node.status === "alive" && node.isShuttingDown === true)
    throw refusal("is shutting down", "run the command again when the machine has booted");
  if (found.record === undefined && !isUp(node))
    throw refusal(
      "runs an agent, but is not healthy in the fleet",
      "find the cause with muster nodes, or upgrade that machine by hand",
    );
  if (options.reboots && !agent.startsAtBoot)
    throw refusal(
      "would not start its agent after a reboot",
      "run the agent as an enabled systemd service, or remove --reboot",
    );
  if (options.reboots && found.bootId === options.ownBootId)
    throw refusal(
      "is this computer, so its reboot would end the command",
      "run the command on another computer; or leave this machine out, upgrade it without --reboot, and reboot it yourself",
    );
  return { machine, found, node, isUnfinished: found.record !== undefined || upgradeLabel in node.labels };
}

/** Throws if a node other than `own` is being upgraded. */
export function refuseOtherUpgrade(nodes: readonly NodeView[], own: readonly string[]): void {
  const other = nodes.find(
    ({ id, status, labels }) => upgradeLabel in labels && status !== "left" && !own.includes(id),
  );
  if (other === undefined) return;
  const { name, status } = other;
  const discard =
    status === "dead"
      ? `if it is gone for good, run muster node forget ${name}`
      : `if you upgraded it by hand, run muster node label ${name} ${upgradeLabel}-`;
  throw new CommandFailure({
    code: "conflict",
    message: `the upgrade of ${name} is running or was interrupted`,
    next: `wait for that run, or add ${name} to the hosts to finish it; ${discard}`,
  });
}

export function refuseQuorumLoss(fleet: FleetViews, { id, name }: NodeView): void {
  const cohorts = quorumsAtRisk(fleet, id);
  if (cohorts.length === 0) return;
  throw new CommandFailure({
    code: "no-quorum",
    message: `another voter is down, so there would be no quorum for ${shortList(cohorts, 5)} while ${name} restarts`,
    next: "start or forget the machines that muster nodes shows as dead, or accept the outage with --force",
  });
}

/** Visits the items one at a time, because ssh may prompt, and continues after a failure. */
async function mapAll<T, R>(items: readonly T[], visit: (item: T) => Promise<R>): Promise<readonly R[]> {
  const results: R[] = [];
  const failures: unknown[] = [];
  for (const item of items) {
    try {
      results.push(await visit(item));
    } catch (error) {
      if (error instanceof Interrupted) throw error;
      failures.push(error);
    }
  }
  if (failures.length > 0) throw new SeveralFailures(failures);
  return results;
}
