/** `muster volume export -f`: writes a project's volumes to the places where Docker Compose expects them. */
import { mkdirSync, renameSync } from "node:fs";
import { open } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { programOutput } from "../../../linux/run-program.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { keptVolumesOf } from "../../../model/storage/volumes.ts";
import { show } from "../../root.ts";
import { findTarget } from "../archives/archive-target.ts";
import { checkFolder, exportToFolder, type Exported } from "../archives/export-archive.ts";
import { formatPlace, omittedPlacesOf, type OmittedPlace } from "../../../client/queries/omitted-places.ts";
import { SeveralFailures } from "../../terminal/failure.ts";
import { declaredIn } from "../volume-target.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { Docker } from "./docker.ts";
import { findRunning, findStored, hasEntries, type Project, type StoredVolumes } from "./project.ts";
import { directoryOf, folderLabel, refuseRunningContainers, type Directory } from "./sources.ts";

/** Downloads all volumes beside their destinations, and only then moves them into place. Overwrites nothing. */
export async function exportProject(
  invocation: Invocation,
  project: Project,
  withinMs: number,
): Promise<void> {
  const { client, context, flags } = invocation;
  const { namespace, dockerProject } = project;
  const stored = await findStored(client, project);
  const absent = absentVolumes(project, stored);
  const isStored = ({ volume }: { readonly volume: string }): boolean => stored.nodes.has(volume);
  const named = project.namedVolumes.filter(isStored);
  // A checkout has the files of a folder that no service writes to.
  const folders = project.folders.filter((one) => isStored(one) && !(one.isReadOnly && hasEntries(one.path)));
  const docker = await Docker.open(context, { isRequired: named.length > 0 });
  if (docker === undefined && named.length > 0)
    throw new CommandFailure({
      code: "not-found",
      message: `this computer has no docker command, so it cannot create the volume ${named[0]?.dockerName}`,
      next: `run this command on the Docker host, or export one volume: muster volume export ${namespace}/volume:${named[0]?.volume} FOLDER`,
    });
  if (named.length > 0) await docker?.checkOwners();
  const present = (await docker?.volumes()) ?? [];
  const destinations: Directory[] = folders.map(({ volume, path }) => ({
    volume,
    path,
    label: folderLabel(path),
  }));
  const missing = named.filter(({ volume, dockerName }) => {
    const found = present.find(({ Name }) => Name === dockerName);
    if (found)
      destinations.push({ volume, path: directoryOf(found), label: `Docker's volume ${dockerName}` });
    return found === undefined;
  });
  refuseRunningContainers(destinations, (await docker?.containers()) ?? [], dockerProject);
  refuseOldData(destinations);
  const created: string[] = [];
  const downloads: { readonly staging: string; readonly folder: string }[] = [];
  const results: (Exported & { readonly path: string; readonly destination: string })[] = [];
  try {
    for (const { volume, dockerName, key } of missing) {
      const path = (await docker?.createVolume(dockerName, dockerProject, key)) ?? "";
      created.push(dockerName);
      destinations.push({ volume, path, label: `Docker's volume ${dockerName}` });
    }
    for (const { volume, path, label } of destinations) {
      mkdirSync(dirname(path), { recursive: true });
      const folder = checkFolder(path);
      const staging = join(dirname(folder), `.${basename(folder).slice(0, 50)}.exported`);
      // A killed export may have left this folder.
      await removeFolder(staging);
      downloads.push({ staging, folder });
      const source = { ...(await findTarget(client, [{ data: { namespace, volume } }])), withinMs };
      results.push({ ...(await exportToFolder(invocation, source, staging)), path, destination: label });
    }
  } catch (error) {
    for (const { staging } of downloads) await removeFolder(staging).catch(() => {});
    for (const name of created) await docker?.removeVolume(name).catch(() => {});
    throw error;
  }
  for (const { staging, folder } of downloads) renameSync(staging, folder);
  for (const { folder } of downloads) {
    await using parent = await open(dirname(folder));
    await parent.sync();
  }
  await show(context, flags, results, () =>
    results
      .map((one) => `${one.volume} on ${one.nodeName}: exported to ${sanitize(one.destination)}\n`)
      .join(""),
  );
  await printNotes(context, flags, [
    ...absent.map((volume) => `the fleet has no volume ${volume}, so none was exported`),
    ...(await laterWriteNotes(invocation, project)),
  ]);
  const failures = (await placesElsewhere(invocation, project)).map(
    (place) =>
      new CommandFailure({
        code: "failed",
        message: `the export lacks ${formatPlace(place)}`,
        next: "copy those files before you start the service in Docker",
      }),
  );
  // Docker creates an anonymous volume only with its container, and then fills it from the image.
  if (stored.anonymous.length > 0)
    failures.push(
      new CommandFailure({
        code: "failed",
        message: `the export lacks ${joined(stored.anonymous)}, which the Compose file does not name`,
        next: `run muster volume export ${stored.anonymous[0]} FOLDER for each, and mount the folder in the service`,
      }),
    );
  if (failures.length > 0) throw new SeveralFailures(failures);
}

/** Returns the host paths and CSI volumes that Docker on this computer cannot mount. */
async function placesElsewhere(
  { client, context }: Invocation,
  project: Project,
): Promise<readonly OmittedPlace[]> {
  const local = context.remote === undefined ? (await client.status()).id : undefined;
  const views = await declaredIn(client, project.namespace);
  return views
    .filter(({ name }) => project.specs.some((spec) => spec.name === name))
    .flatMap((view) => {
      const isLocal = [...(view.homes ?? []), ...view.replicas].every(({ node }) => node === local);
      return omittedPlacesOf(view).filter((place) =>
        place.kind === "external" ? place.storage === "csi" : place.kind === "bind" && !isLocal,
      );
    });
}

const removeFolder = (path: string): Promise<string> => programOutput(["rm", "-rf", "--", path]);

/** Returns the project's volumes that the fleet does not have. Throws if that is unknown, or true of all. */
function absentVolumes(
  { namespace, namedVolumes, folders }: Project,
  stored: StoredVolumes,
): readonly string[] {
  const all = [...namedVolumes, ...folders].map(({ volume }) => volume);
  const absent = all.filter((volume) => !stored.nodes.has(volume));
  if (absent.length > 0 && stored.unreachable.length > 0)
    throw new CommandFailure({
      code: "unreachable",
      message: `${joined(stored.unreachable)} may have the data of ${joined(absent)}, and did not respond`,
      next: "export again when the machine is back",
    });
  if (absent.length === all.length)
    throw new CommandFailure({
      code: "not-found",
      message: `the namespace ${namespace} has none of the project's volumes`,
      next: "muster volume ls lists the volumes; -n selects another namespace",
    });
  return absent;
}

function refuseOldData(destinations: readonly Directory[]): void {
  const full = destinations.filter(({ path }) => hasEntries(path));
  if (full.length > 0)
    throw new CommandFailure({
      code: "already-exists",
      message: `an export overwrites nothing, and there are files in ${joined(full.map(({ label }) => label))}`,
      next: "move the old folders away; docker compose down --volumes deletes the old volumes; run this command as root",
    });
}

async function laterWriteNotes({ client }: Invocation, project: Project): Promise<string[]> {
  const known = new Set([...project.namedVolumes, ...project.folders].map(({ volume }) => volume));
  const running = (await findRunning(client, project.namespace)).filter((spec) =>
    keptVolumesOf(spec).some(({ volume }) => known.has(volume)),
  );
  return running.length === 0
    ? []
    : [
        `the export lacks the later writes of ${joined(running.map(({ name }) => name))}; for a move, run muster stop --all --wait -n ${project.namespace} before the export`,
      ];
}
