/**
 * The data loss check before a config or secret changes. A new version replaces the replicas that use the
 * config. The replacement deletes their unnamed data: the files that they wrote outside named volumes.
 */
import { embeddedConfigOf, isReloaded, isSameContent } from "../../model/storage/config.ts";
import type { NodeId } from "../../model/ids.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { uncheckedDataProblem, unnamedDataProblem } from "../../model/storage/unnamed-data.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import type { LivePromises } from "../promises/promise-gathering.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";

export type PromisesOn = (nodes: ReadonlySet<NodeId>) => Promise<LivePromises>;

/**
 * Returns an error if the config version `next` would replace a replica that has unnamed data. Also returns
 * an error if such a replica cannot be checked, because its node is up but does not respond. `subject` names
 * the config or secret.
 */
export async function replacementProblem(
  promisesOn: PromisesOn,
  views: readonly ListedDeployment[],
  next: Pick<EmbeddedConfig, "name" | "content" | "binary">,
  subject: string,
): Promise<Problem | undefined> {
  const replaced = views.filter(isKnown).flatMap((view) => {
    const { template } = view.spec;
    const config = embeddedConfigOf(template.configs, next.name);
    const isChanged = config !== undefined && !isSameContent(config, next);
    return view.status === "active" && isChanged && !isReloaded(template, next.name)
      ? longRunningReplicas(view)
      : [];
  });
  const { promises, silent } = await promisesOn(new Set(replaced.map(({ node }) => node)));
  const ids = new Set(replaced.map(({ promise }) => promise));
  const action = `a new version of the ${subject} replaces the replicas that use it, which`;
  return (
    unnamedDataProblem(
      action,
      promises.filter(({ promise }) => ids.has(promise)),
    ) ?? uncheckedDataProblem(action, silent)
  );
}

/**
 * Returns the replicas that can have unnamed data. Jobs, one-off runs and stopped replicas are skipped, so
 * that their machines need not respond.
 */
function longRunningReplicas({ spec, replicas }: DeploymentView): readonly ReplicaView[] {
  if (workloadOf(spec).kind !== "service") return [];
  return replicas.filter(({ phase }) => !["completed", "stopping", "stopped", "broken"].includes(phase));
}
