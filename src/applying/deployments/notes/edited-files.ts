/** Finds bind-mounted files that were edited after their service started. No field of the spec shows such an edit. */
import { statSync } from "node:fs";
import { join } from "node:path";
import { diskHost, isBelow } from "../../../manifest/compose/files/disk.ts";
import { shownPath } from "../../../manifest/compose/files/shown-path.ts";
import { embeddedFiles } from "../../../manifest/compose/volumes/embedded-files.ts";
import { boundPathsOf } from "../../../model/deployment/template.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Coverage } from "../../declared.ts";
import type { Note } from "../../note.ts";

const namedMax = 3;

/** Returns no note for a remote client, whose files are not those of the machines. */
export function editedFileNotes(
  view: DeploymentView | undefined,
  coverage: Coverage | undefined,
): readonly Note[] {
  const running = view?.job === undefined ? view?.replicas.filter(({ phase }) => phase === "running") : [];
  if (view === undefined || !running?.length || coverage === undefined || coverage.isRemote === true)
    return [];
  const startedMs = Math.min(...running.map(({ sinceMs }) => sinceMs));
  const paths = boundPathsOf(view.spec.template)
    .flatMap((path) => configFilesAt(path, coverage.folder))
    .filter((path) => (statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0) > startedMs)
    .slice(0, namedMax)
    .map((path) => shownPath(path, coverage.folder));
  return paths.length === 0 ? [] : [{ kind: "files-edited", paths }];
}

/** Returns the small text files of a mount. A directory outside the project, or with other files, holds data. */
function configFilesAt(source: string, folder: string): readonly string[] {
  const host = diskHost({}, folder);
  if (/^\/(proc|sys|dev|run)\//.test(source)) return [];
  if (host.stat(source)?.isFile !== true && !isBelow(source, folder)) return [];
  const files = embeddedFiles({ source, target: "/" }, host) ?? [];
  return files.map(({ path }) => join(source, path.slice(1)));
}
