/**
 * Preparation for a machine shutdown. The node stays in the fleet and keeps its promises, and its containers
 * are stopped gracefully.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { supervisorDefaults } from "../../../core/supervisor/options.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pause } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { withdrawAllReplicas, type WithdrawPorts } from "./withdraw-replicas.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import { allVolumeMountsOf, needsMounter } from "../../../model/deployment/template.ts";

export interface HaltPorts extends WithdrawPorts {
  readonly logger: Logger;
  readonly promiseTable: PromiseTableDriver;
}

const pollIntervalMs = 50;
const marginMs = 10_000;

export async function haltNode(ports: HaltPorts, self: NodeId): Promise<void> {
  const { promiseTable, clock, logger } = ports;
  logger.info("stopping all containers: the machine is shutting down");
  await withdrawAllReplicas(ports, self, causeText("machine-shutdown"));
  promiseTable.halt();
  const over = new AbortController();
  const halted = async (): Promise<boolean> => {
    while (!over.signal.aborted && !(await promiseTable.isHalted()))
      await pause(clock, pollIntervalMs, over.signal);
    return true;
  };
  // Use a timeout, because a failing local database or an unkillable process must not block the shutdown.
  const isHalted = await Promise.race([
    halted(),
    pause(clock, longestMs(promiseTable.entries()), over.signal),
  ]);
  over.abort();
  if (isHalted !== true) logger.warn("some containers did not stop in time; continuing the shutdown");
}

/**
 * Returns an upper bound for the time to stop all replicas. A replica's containers stop sequentially, and the
 * number of concurrent `preStop` hooks is limited.
 */
function longestMs(entries: readonly PromiseEntryView[]): number {
  const { stopGraceMs, killGraceMs, stepsMax, abortIoAfterMs } = supervisorDefaults;
  const templates = entries.map(({ terms }) => terms.template);
  const durations = templates.map(
    ({ containers, stopTimeoutMs }) => containers.length * (stopTimeoutMs + stopGraceMs + killGraceMs),
  );
  const hooked = templates.filter(({ containers }) =>
    containers.some(({ preStop }) => preStop !== undefined),
  );
  const hasMounts = templates.some((one) => allVolumeMountsOf(one).some((mount) => needsMounter(one, mount)));
  const extraMs = marginMs + (hasMounts ? abortIoAfterMs : 0);
  // A CSI driver stops after the replicas that use it.
  const phases = templates.some(({ csi }) => csi !== undefined) ? 2 : 1;
  return phases * Math.max(0, ...durations) * Math.max(1, Math.ceil(hooked.length / stepsMax)) + extraMs;
}
