/** Keeps the observations of replicas from one round to the next. After a restart of the add-on, they begin again. */
import { Settling } from "../../client/waiting/settling.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RunContext } from "../addon.ts";

/** Minimum uptime before a replica counts as running. Even a process that crashes on startup runs briefly. */
const uptimeMsMin = 5_000;

const byClient = new WeakMap<RunContext["client"], Settling>();

export function settlingOf({ client }: Pick<RunContext, "client">): Settling {
  const settling = byClient.get(client) ?? new Settling();
  byClient.set(client, settling);
  return settling;
}

/** Records a poll of the whole namespace, and returns the names of the deployments that run their version. */
export function runningNames(
  running: Pick<RunContext, "client">,
  views: readonly DeploymentView[],
): readonly string[] {
  const [settling, nowMs] = [settlingOf(running), performance.now()];
  for (const view of views) settling.observe(view, nowMs);
  settling.forgetBefore(nowMs);
  return views
    .filter((view) => view.freshness.source === "steward" && settling.runsCurrentVersion(view, uptimeMsMin))
    .map(({ name }) => name);
}
