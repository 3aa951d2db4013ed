/** The notes for a Compose service that `apply` treats differently from `docker compose up`. */
import type { WriteResponse } from "../../../api/writes.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { differences } from "../../../manifest/differences.ts";
import { anonymousMountsOf } from "../../../manifest/compose/volumes/anonymous-volumes.ts";
import { removeVolumeCommand } from "../../../model/problems/advice-text.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { hasEnded } from "../../../model/deployment/ended.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import { volumeName } from "../../../model/deployment/template.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Declared } from "../../declared.ts";
import type { Note } from "../../note.ts";

type NotesOf = (spec: DeploymentSpec, response: WriteResponse) => readonly Note[];

/** Call before the first write. `views` has the deployments that exist. */
export async function composeDifferences(
  client: MusterClient,
  { composed }: Declared,
  specs: readonly DeploymentSpec[],
  views: ReadonlyMap<string, DeploymentView>,
): Promise<NotesOf> {
  const names = new Set(composed?.specs.map(deploymentName));
  const services = specs.filter((spec) => spec.holder === undefined && names.has(deploymentName(spec)));
  const reused = await reusedVolumes(
    client,
    services.filter((spec) => !views.has(deploymentName(spec))),
  );
  return (spec, response) => {
    const name = deploymentName(spec);
    if (!services.includes(spec)) return [];
    const view = views.get(name);
    const reasons = view === undefined ? (reused.get(name) ?? []) : updateReasons(spec, view, response);
    return reasons.map((reason) => ({ kind: "compose", reason }));
  };
}

function updateReasons(
  spec: DeploymentSpec,
  view: DeploymentView,
  response: WriteResponse,
): readonly string[] {
  if (response.templateHash === view.templateHash)
    return hasEnded(view) && !isStopped(spec)
      ? [
          `has exited, and this apply does not run it again; muster restart ${deploymentName(spec)} runs it now`,
        ]
      : [];
  const paths = differences(view.spec, spec).map(({ path }) => path);
  return paths.length > 0 && paths.every((path) => path.startsWith("files"))
    ? ["an edited file replaces the containers, because each has a copy of its read-only files and secrets"]
    : [];
}

/** `docker compose down` abandons anonymous volumes, whereas a new deployment finds those of its name. */
async function reusedVolumes(
  client: MusterClient,
  created: readonly DeploymentSpec[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const mounting = created.filter(({ template }) => anonymousMountsOf(template).length > 0);
  const all = mounting.length === 0 ? undefined : await client.allVolumes().catch(ignoreRefusal);
  const reasonsOf = (spec: DeploymentSpec): readonly string[] =>
    anonymousMountsOf(spec.template).flatMap((mount) => {
      const volume = volumeName(mount, 0);
      const node = all?.nodes.find(({ volumes }) =>
        volumes.some(
          (one) => one.namespace === spec.namespace && one.name === spec.name && one.volume === volume,
        ),
      );
      return node === undefined
        ? []
        : `the anonymous volume at ${mount.target} has its files from before the service was deleted; to start empty, stop the service and run ${removeVolumeCommand(spec, volume, node.nodeName)}`;
    });
  return new Map(mounting.map((spec) => [deploymentName(spec), reasonsOf(spec)]));
}
