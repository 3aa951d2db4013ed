/** A second copy of an application, such as staging, that is applied from the same files gets the same bind mounts. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import type { Note } from "../../note.ts";
import type { ExistingSpecs } from "../existing-specs.ts";

/** Sockets, devices and kernel interfaces are meant to be shared. */
const systemPath = /^\/(dev|proc|sys|run|var\/run|etc)(\/|$)/;

function writablePathsOf(spec: DeploymentSpec | undefined): readonly string[] {
  return (spec?.template.containers ?? [])
    .flatMap(({ mounts }) => mounts)
    .flatMap((mount) => (mount.kind === "bind" && !mount.readOnly ? mount.source : []));
}

/** Returns a note for each new writable path that the deployment's namesake in another namespace writes to. */
export async function sharedDirectoryNotes(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  existing: ExistingSpecs,
): Promise<(spec: DeploymentSpec) => readonly Note[]> {
  const addedTo = (spec: DeploymentSpec): readonly string[] => {
    const before = writablePathsOf(existing.get(deploymentName(spec)));
    return writablePathsOf(spec).filter((path) => !before.includes(path) && !systemPath.test(path));
  };
  if (specs.every((spec) => addedTo(spec).length === 0)) return () => [];
  const all = ((await client.deployments(undefined).catch(ignoreRefusal)) ?? []).filter(isKnown);
  return (spec) => {
    const namesakes = all.filter(({ name, namespace }) => name === spec.name && namespace !== spec.namespace);
    return addedTo(spec).flatMap((path): readonly Note[] => {
      const other = namesakes.find((one) => writablePathsOf(one.spec).includes(path));
      return other === undefined ? [] : [{ kind: "shared-directory", path, other: deploymentName(other) }];
    });
  };
}
