import { withNext } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { ReportedProblem } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { isHolder, volumeOf } from "../../model/storage/held-volumes.ts";
import { shownName } from "../../format/volume-names.ts";
import { volumesOf } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";

interface CommandLine {
  readonly args: readonly string[];
  readonly namespace: string;
}

/** Maximum number of deployments that the hint lists. */
const namedMax = 3;

/**
 * Adds a hint if a missing deployment exists in another namespace. Users often forget that a Compose project
 * has its own namespace.
 */
export async function withNamespaceHint(
  problem: ReportedProblem,
  client: MusterClient,
  line: CommandLine,
): Promise<ReportedProblem> {
  const name = problem.helps?.find((advice) => advice.kind === "find-deployment")?.name;
  if (name === undefined) return problem;
  const all: readonly ListedDeployment[] = await client.deployments(undefined).catch(() => []);
  const volume = withVolumeHint(problem, name, all.filter(isKnown), line);
  if (volume !== undefined) return volume;
  const found = all.filter((view) => view.name === name).slice(0, namedMax);
  const [first] = found;
  if (first === undefined) {
    const holder = all.find((view) => volumeOf(view) === name);
    return holder === undefined
      ? problem
      : withNext(
          problem,
          `${name} is a volume in the namespace ${holder.namespace}; muster volume --help lists the commands for volumes`,
        );
  }
  const next = `did you mean ${found.map(deploymentName).join(", ")}? Use the full name, or add -n ${first.namespace}`;
  return withNext(problem, next);
}

/** Returns another error if the name is that of a volume, which exists although it is no deployment. */
function withVolumeHint(
  problem: ReportedProblem,
  name: string,
  all: readonly DeploymentView[],
  { args, namespace: current }: CommandLine,
): ReportedProblem | undefined {
  const volume = volumeOfHolderName(name) ?? name;
  const paths = args.map((one) => one.split("/"));
  const [first = current] = paths.find(([, second]) => second === name || second === shownName(name)) ?? [];
  const mounting = all.filter(
    (view) =>
      view.status === "active" &&
      volumesOf(view.spec).some(
        (use) =>
          use.volume === volume && use.mounts && (use.name !== undefined || use.storage !== "replicated"),
      ),
  );
  const users = mounting.filter(({ namespace }) => namespace === first);
  // `db/data` was read as the deployment `data` in the namespace `db`.
  const owners = users.length > 0 ? users : mounting.filter((view) => view.name === first);
  // A deployment of that name in another namespace is the likelier meaning.
  if (owners.length === 0 || all.some((view) => view.name === name && !isHolder(view))) return undefined;
  const names = owners.slice(0, namedMax).map(deploymentName).join(", ");
  const { helps: _helps, ...rest } = problem;
  return {
    ...rest,
    message: `${volume} is a volume of ${names}, and this command takes a deployment`,
    next: `name ${owners.length > 1 ? "one of those deployments" : names} instead; muster volume --help lists the commands for volumes`,
  };
}
