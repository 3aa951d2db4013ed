/** A rollback restores the earlier mounts, so it may put a service back on outdated data. */
import type { MusterClient } from "../../client/muster-client.ts";
import { rollbackTarget } from "../../client/queries/unnamed-data.ts";
import { deploymentName, type DeploymentSpec, type Mount } from "../../model/deployment/spec.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Key } from "../declared.ts";
import { historyTimeoutMs } from "./history.ts";
import { readHistory, type History } from "./stored.ts";

/** Returns the writable mounts that have other data in `after`. */
export function switchedMounts(before: DeploymentSpec, after: DeploymentSpec) {
  return mainContainer(after.template).mounts.flatMap((mount) => {
    const old = mainContainer(before.template).mounts.find(({ target }) => target === mount.target);
    const [from, to] = [old && writtenDataOf(old), writtenDataOf(mount)];
    return from === undefined || to === undefined || from === to ? [] : { target: mount.target, from, to };
  });
}

/** Throws if version `to` precedes a release that switched to other data, and a replica has been ready since. */
export function refuseEarlierData(history: History, view: DeploymentView, to: number): void {
  const { former = [], status } = view.rollout ?? {};
  for (const { number, deployments } of history) {
    const { switchedAfter, templateHash = "" } =
      deployments.find(({ name }) => name === view.name)?.before ?? {};
    // The hash tells a recreated deployment's versions apart.
    const last = former.find((one) => one.version === switchedAfter && one.templateHash === templateHash);
    if (last === undefined || to > last.version || baseHash(view.templateHash) === baseHash(templateHash))
      continue;
    const hasRun =
      status === "done" ||
      view.replicas.some((one) => one.ready && one.templateHash === view.templateHash) ||
      former.some(({ version, outcome }) => version > last.version && outcome === "ran");
    if (hasRun)
      throw new ProblemError({
        code: "conflict",
        message: `${deploymentName(view)} cannot return to version ${to}, because release ${number} has switched it to other data`,
        next: "apply the earlier file, which keeps the present data",
      });
  }
}

/** Rolls one deployment back, unless `refuseEarlierData` objects. An unavailable history is no obstacle. */
export async function rollBack(client: MusterClient, key: Key, to: number | undefined) {
  const view = await client.inspect(key).catch(ignoreRefusal);
  const [target, application] = [view && rollbackTarget(view, to), view?.spec.application];
  if (view !== undefined && target !== undefined && application !== undefined) {
    const stored = await readHistory(client.withTimeout(historyTimeoutMs), { ...key, application }).catch(
      () => undefined,
    );
    refuseEarlierData(stored?.history ?? [], view, target.version);
  }
  return client.steer(key, to === undefined ? { kind: "undo" } : { kind: "undo", to });
}

function writtenDataOf(mount: Mount): string | undefined {
  if (mount.kind === "bind" && !mount.readOnly) return `the host path ${mount.source}`;
  return mount.kind === "volume" && !mount.readOnly ? `the volume ${mount.volume}` : undefined;
}
