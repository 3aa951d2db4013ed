/**
 * Rescheduling of tasks that have no restart policy, after their node dies.
 *
 * Such a task is a deployment with `restart: never`, whose replica Muster does not replace when its node
 * dies. The tasks add-on implements the API of the orchestrator Orion. In Orion, the restart policy applies
 * only when the process exits, and tasks on a dead node are always rescheduled. So the add-on restarts the
 * deployment.
 */
import { sleep } from "../../client/sleep.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import type { RunContext } from "../addon.ts";
import { isInterrupted, taskIn } from "./task.ts";

const retryMs = 1_000;

/** Runs until the signal aborts. */
export async function rescheduleTasks(running: RunContext): Promise<void> {
  const { client, self, signal } = running;
  /**
   * The interrupted deployments by `NAMESPACE/NAME`. Each value is the `version` field of the watch event
   * that reported the interruption.
   */
  const pending = new Map<string, string>();
  const watch = async (): Promise<void> => {
    for await (const line of watchFleet(
      client,
      { kinds: ["deployment"], namespace: self.namespace },
      { signal },
    )) {
      if (!("deployment" in line)) continue;
      if ("is" in line && isInterrupted(line.is)) pending.set(line.deployment, line.version);
      else pending.delete(line.deployment);
    }
  };
  const work = async (): Promise<void> => {
    while (!signal.aborted) {
      for (const [deployment, version] of pending) {
        const isDone = await reschedule(running, deployment.slice(self.namespace.length + 1)).catch(
          () => false,
        );
        if (isDone && pending.get(deployment) === version) pending.delete(deployment);
      }
      await sleep(retryMs, signal);
    }
  };
  await Promise.all([watch(), work()]);
}

/**
 * Restarts a task whose node has died. Returns false if the task must be checked again later, for example if
 * the response did not come from the deployment's leader: only the leader knows whether the process has
 * exited in the meantime.
 */
async function reschedule({ client, self, log }: RunContext, name: string): Promise<boolean> {
  const view = await client.inspect({ namespace: self.namespace, name });
  if (view.freshness.source !== "steward") return false;
  if (taskIn(view) === undefined || view.spec.template.restart !== "never") return true;
  if (!isInterrupted(view)) return false;
  await client.restart(view, view.pins);
  log(`restarted ${name}: its node was lost`);
  return true;
}
