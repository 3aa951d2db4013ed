/** Finds bind-mounted files that were edited after their service started. No field of the spec shows such an edit. */
import { statSync } from "node:fs";
import { join } from "node:path";
import type { MusterClient } from "../../../client/muster-client.ts";
import { diskHost, isBelow } from "../../../manifest/compose/files/disk.ts";
import { shownPath } from "../../../manifest/compose/files/shown-path.ts";
import { embeddedBytesMax, embeddedFiles } from "../../../manifest/compose/volumes/embedded-files.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { boundPathsOf } from "../../../model/deployment/template.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Coverage } from "../../declared.ts";
import type { Note } from "../../note.ts";

const namedMax = 3;

/** Returns the notes by deployment name. Only replicas on this machine count, whose start is on the files' clock. */
export async function editedFileNotes(
  client: MusterClient,
  views: readonly DeploymentView[],
  coverage: Coverage | undefined,
): Promise<(spec: DeploymentSpec) => readonly Note[]> {
  const mounting = views.filter(
    ({ spec, job }) => job === undefined && boundPathsOf(spec.template).length > 0,
  );
  if (mounting.length === 0 || coverage === undefined || coverage.isRemote === true) return () => [];
  const { folder } = coverage;
  const self = (await client.status().catch(ignoreRefusal))?.id;
  return (spec) => {
    const view = mounting.find((one) => deploymentName(one) === deploymentName(spec));
    const running = view?.replicas.filter(({ node, phase }) => node === self && phase === "running") ?? [];
    const startedMs = Math.min(...running.map(({ sinceMs }) => sinceMs));
    const paths = boundPathsOf(spec.template)
      .flatMap((path) => configFilesAt(path, folder))
      .filter((path) => (statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0) > startedMs)
      .slice(0, namedMax)
      .map((path) => shownPath(path, folder));
    return paths.length === 0 ? [] : [{ kind: "files-edited", paths }];
  };
}

/** Returns the small text files of a mount. A directory outside the project, or with other files, holds data. */
function configFilesAt(source: string, folder: string): readonly string[] {
  const host = diskHost({}, folder);
  if (/^\/(proc|sys|dev|run)\//.test(source)) return [];
  if (host.stat(source)?.isFile !== true && !isBelow(source, folder)) return [];
  const files = embeddedFiles({ source, target: "/" }, embeddedBytesMax, host) ?? [];
  return files.map(({ path }) => join(source, path.slice(1)));
}
