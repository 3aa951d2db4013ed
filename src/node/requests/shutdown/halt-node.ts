/**
 * Preparation for a machine shutdown. The node hands over the work that other nodes can take, and then stops its
 * containers gracefully. It stays in the fleet, and keeps its remaining promises and its second copies.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { supervisorDefaults } from "../../../core/supervisor/options.ts";
import type { NodeId, DeploymentId } from "../../../model/ids.ts";
import { pause } from "../../../ports/clock.ts";
import { withdrawAllReplicas, type WithdrawPorts } from "./withdraw-replicas.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import { allVolumeMountsOf, needsMounter } from "../../../model/deployment/template.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { shutdownKeeping, type Shutdown } from "../../../model/fleet/maintenance.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import { handOverVotes, type HandoverPorts } from "../../cohorts/handover.ts";
import type { OwnCondition } from "../../fleet/node-settings/own-condition.ts";
import { ReplicaHandover, type ReplicaHandoverPorts } from "./hand-over-replicas.ts";
import { awaitTryReports, returnTries, type JobTriesPorts } from "./job-tries.ts";
import type { Replication } from "../../replication/replication.ts";
import { timing } from "../../../core/replication/protocol.ts";
import type { Candidate } from "../../../core/cohort/messages.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";

export interface HaltPorts
  extends WithdrawPorts, JobTriesPorts, Omit<HandoverPorts, "fleet">, Omit<ReplicaHandoverPorts, "peers"> {
  readonly promiseTable: PromiseTableDriver;
  readonly membership: HandoverPorts["fleet"] & { readonly isSearching: boolean };
  readonly condition: OwnCondition;
  readonly disks?: ReplicatedDisks;
  readonly replication: Pick<Replication, "stopServing"> | undefined;
}

const pollIntervalMs = 50;
const marginMs = 10_000;
/** Enough for an image pull and a slow start. */
const handoverMs = 60_000;
/** Time for the announcement to spread, even if the node has nothing to hand over. */
const gossipMs = 1_000;
/** Time for an agent that has just started to find the nodes that can take its work. */
const searchMs = 3_000;

/** Never refuses. Each step has a timeout, because a failing disk or an unkillable process must not block a shutdown. */
export async function haltNode(ports: HaltPorts, self: NodeId): Promise<void> {
  const { promiseTable, clock, logger } = ports;
  promiseTable.outages.shuttingDown();
  returnTries(ports, self, causeText("machine-shutdown"));
  const searchEnd = clock.now() + searchMs;
  while (ports.membership.isSearching && clock.now() < searchEnd) await pause(clock, pollIntervalMs);
  const shutdown = shutdownKeeping(deploymentsWithUnnamedData(ports));
  const replicas = new ReplicaHandover(ports, shutdown);
  await attempt(ports, "handing over to other nodes", handoverMs, (signal) =>
    handOverWork(ports, { shutdown, replicas }, signal),
  );
  logger.info("stopping all containers: the machine is shutting down");
  await withdrawAllReplicas(ports, self, causeText("machine-shutdown"));
  promiseTable.halt();
  const released = replicas.movable().filter(({ id }) => promiseTable.get(id)?.desired === "released");
  await attempt(ports, "stopping the containers", longestMs(promiseTable.entries()), async (signal) => {
    while (!signal.aborted && !(await promiseTable.isHalted())) await pause(clock, pollIntervalMs, signal);
  });
  // A leader that misses the end of a slowly stopping replica would wait for its lease.
  await attempt(ports, "reporting the stopped replicas", marginMs, async (signal) => {
    await Promise.all([replicas.wait(released, signal), awaitTryReports(ports)]);
  });
  await attempt(ports, "ending the links of second copies", handoverMs, (signal) => endLinks(ports, signal));
}

async function handOverWork(
  ports: HaltPorts,
  { shutdown, replicas }: { readonly shutdown: Shutdown; readonly replicas: ReplicaHandover },
  signal: AbortSignal,
): Promise<void> {
  const { condition, clock, logger } = ports;
  const nodeCount = ports.fleetSnapshot().alive.length;
  const movable = replicas.movable();
  condition.shuttingDown(shutdown);
  if (nodeCount === 1) return;
  logger.info("handing over to other nodes: the machine is shutting down");
  const votes = { ...ports, fleet: ports.membership };
  await Promise.all([handOverVotes(votes), pause(clock, gossipMs)]);
  if (condition.gossiped().condition === "draining") await replicas.wait(movable, signal);
}

/** The leader learns of these replicas from their reports, but cannot log that while the fleet has outdated nodes. */
function deploymentsWithUnnamedData(ports: HaltPorts): readonly DeploymentId[] {
  const entries = ports.promiseTable
    .entries()
    .filter(({ desired, report }) => desired === "running" && report.unnamedData !== undefined);
  for (const { terms } of entries)
    ports.logger.info("a replica stays on this node, with the volumes of its image", {
      deployment: deploymentName(terms),
      replica: terms.replica,
    });
  // A replica would leave with its shared replicated volumes, so they stay too.
  return entries.flatMap(({ terms: { deployment, namespace, template } }) => [
    deployment,
    ...heldVolumesOf(template).map((volume) => deploymentIdOf(namespace, holderNameOf(volume))),
  ]);
}

async function endLinks(ports: HaltPorts, signal: AbortSignal): Promise<void> {
  const { clock, replication } = ports;
  // A primary that shuts down too may have no quorum without this node, and could then not finish its writes.
  let primaries = await linkedPrimaries(ports);
  while (!signal.aborted && primaries.some(({ shutdown }) => shutdown !== undefined)) {
    await pause(clock, timing.observeMs, signal);
    primaries = await linkedPrimaries(ports);
  }
  await replication?.stopServing();
  // A primary continues at once after a refused heartbeat, but holds its writes for seconds after a silent one.
  if (primaries.length > 0) await pause(clock, timing.heartbeatMs + timing.observeMs, signal);
}

/** Returns the live nodes that replicate a volume to this node. */
async function linkedPrimaries({ disks, fleetSnapshot }: HaltPorts): Promise<readonly Candidate[]> {
  const linked = new Set<NodeId | undefined>();
  for (const { id, metadata } of (await disks?.list()) ?? [])
    if ((await disks?.isServing(id)) === true) linked.add(metadata.peer);
  return fleetSnapshot().alive.filter(({ id }) => linked.has(id));
}

/** Runs one step of the shutdown, and only logs a failure or a timeout. */
async function attempt(
  { clock, logger }: HaltPorts,
  step: string,
  timeoutMs: number,
  run: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const over = new AbortController();
  const error = await Promise.race([
    run(over.signal).then(() => undefined, errorMessage),
    pause(clock, timeoutMs, over.signal).then(() => "timed out"),
  ]);
  over.abort();
  if (error !== undefined) logger.warn("a step did not finish; continuing the shutdown", { step, error });
}

/** Returns an upper bound for the time to stop all replicas. A replica's containers may stop sequentially. */
function longestMs(entries: readonly PromiseEntryView[]): number {
  const { stopGraceMs, killGraceMs, abortIoAfterMs } = supervisorDefaults;
  const templates = entries.map(({ terms }) => terms.template);
  const durations = templates.map(
    ({ containers, stopTimeoutMs }) => containers.length * (stopTimeoutMs + stopGraceMs + killGraceMs),
  );
  const hasMounts = templates.some((one) => allVolumeMountsOf(one).some((mount) => needsMounter(one, mount)));
  const extraMs = marginMs + (hasMounts ? abortIoAfterMs : 0);
  // A CSI driver stops after the replicas that use it.
  const phases = templates.some(({ csi }) => csi !== undefined) ? 2 : 1;
  return phases * Math.max(0, ...durations) + extraMs;
}
