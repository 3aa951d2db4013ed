/** Formats the notes of `apply` and `plan` for the command line. */
import { fastFailoverPrice } from "../../../model/storage/fast-failover.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Note } from "../../../applying/note.ts";
import { formatBlock } from "../../../client/ingress/blocked-names.ts";
import { formatSymptom, formatProblem } from "../../../format/deployment-status.ts";
import type { CliContext } from "../../terminal/console.ts";
import { commandOf } from "../../../model/problems/advice-text.ts";
import { formatBytes } from "../../../format/bytes.ts";
import type { Key } from "../../../applying/declared.ts";
import type { DeploymentWrite } from "../../../applying/changes.ts";
import { isHolderName, asArgument, formatName, wordedFor } from "../../../format/volume-names.ts";

/** Creates the formatter on use. At module level, it would load ICU data into every process. */
const formatList = (items: readonly string[]): string => new Intl.ListFormat("en-GB").format(items);

export function formatNote(key: Key, note: Note): string {
  switch (note.kind) {
    case "file":
    case "compose":
    case "release":
    case "not-known":
    case "not-scraped":
    case "sleeps-without-ports":
    case "sleeps-without-probe":
    case "host-port":
      return wordedFor(key.name, note.reason);
    case "no-entrance":
      return "its hosts are not routed until the ingress is installed: muster add ingress mail=YOUR-ADDRESS";
    case "private-locks":
      return `under this runtime, other replicas do not see a replica's file locks in ${note.target}, so a database or log file with several writers can be corrupted: give each replica its own volume, or use runc`;
    case "exposure":
    case "stops-first":
    case "tied-down":
      return note.reason;
    case "copies-added":
      return `adding copies stops each replica once, while its data is copied into a volume of ${formatBytes(note.storageBytes)}; that space is reserved on two machines, and storage must leave room beyond the present data`;
    case "volume-replicated":
      return "all users of the volume stop once, while its data is copied into the replicated volume; its size is reserved on two machines, and storage must leave room beyond the present data";
    case "volume-made-plain":
      return "all users of the volume stop once, while its data is copied into a plain volume; the data is then on one machine only";
    case "volume-replaced":
      return `the files of volume ${note.volume} stay on ${note.wasRemote ? "the file server" : "their machine"}, and the replicas will no longer see them: copy them to the new volume first`;
    case "mount-replaced":
      return `${note.target} no longer has the files of ${note.source}: they are kept, but not copied, and a new volume starts empty unless you have imported them; to use them again, mount ${note.source} as before`;
    case "copies-removed":
      return "removing copies stops each replica once, while its data is copied into plain volumes; the data is then on one machine only";
    case "storage-grows":
      return "growing the volumes stops no replica; if a machine cannot grow a mounted file system, the space is available after the next restart";
    case "fast-failover":
      return `fast failover has a price: ${fastFailoverPrice}; a network outage of a second or two also causes a failover`;
    case "copies-on-one-node":
      return `only one machine suits this ${isHolderName(key.name) ? "volume and its users" : "deployment"}, so its data has one copy: add a second machine for the other copy; automatic failover needs three`;
    case "copies-on-two-nodes":
      return `two machines cannot fail over automatically: if the primary's machine is lost, the ${isHolderName(key.name) ? "volume" : "replica"} waits for it, or for muster recover ${asArgument(deploymentName(key))} --may-run-twice; a third machine of any size can vote without keeping data (muster node taint)`;
    case "ends-failure":
      return "this apply clears the failure of the version that was rolled back";
    case "job-outdated":
      return "the job runs again, because its data was restored or replaced after its last run";
    case "job-skipped":
      return `${note.job} is unchanged, so it does not run again; muster restart ${note.job} runs it`;
    case "shared-directory":
      return `${note.other} also writes to ${note.path}, so on one machine each overwrites the other's files: use a volume, or put \${COMPOSE_PROJECT_NAME} in the path`;
    case "files-edited":
      return `${formatList(note.paths)} changed after the service started; if it reads ${note.paths.length === 1 ? "that file" : "those files"} only at its start, run muster restart ${deploymentName(key)}`;
    case "host-taken": {
      const { cause, next } = formatBlock(note.host, note);
      return `${note.name} is not routed: ${cause}; ${next}`;
    }
    case "verifier":
      return `the hosts with auth respond with 503: ${note.message}; ${note.next}`;
    case "csi":
      return formatCsiNote(note);
    case "guest-volume":
      return formatGuestNote(note);
    case "port-nowhere":
      return formatSymptom({ kind: "port-nowhere", ...note.place });
    case "firewall": {
      const { what, next } = formatProblem(key, note.problem);
      return `${what}; ${next}`;
    }
    case "gathered":
      return `${formatList(note.names)} share the ${note.volumes.length === 1 ? "volume" : "volumes"} ${formatList(note.volumes)}: all ${note.replicas} replicas run on one machine, and fail together if it goes down`;
    case "replicas-gathered":
      return note.replicas === "everywhere"
        ? `it runs only ${onMachineWith(note.volumes)}, instead of everywhere`
        : `all ${note.replicas} replicas run ${onMachineWith(note.volumes)}, and fail together if it goes down`;
    case "image-brought":
      return `${note.image} now points to ${note.after} instead of ${note.before}`;
    case "image-not-brought":
      return `${note.image} now points to another image (${note.after}, not ${note.before}); use --pull always to deploy it`;
    case "image-loaded":
      return `another image was loaded as ${note.image} (${note.after}, not ${note.before}); use muster restart to deploy it`;
    case "load-skipped":
      return `${note.image} stays at ${note.before}, because its last load (${note.after}) was rolled back; use muster restart --pull always to deploy that load`;
    case "tag-not-known":
      return `cannot check which image ${note.image} points to: ${note.reason}`;
  }
}

function onMachineWith(volumes: readonly string[]): string {
  return `on the machine that has the ${volumes.length === 1 ? "volume" : "volumes"} ${volumes.join(", ")}`;
}

/**
 * Prints a note to standard error for each deployment that is no longer in the files but still exists. With
 * `--prune`, such a deployment remains only if another deployment was rejected or did not start.
 */
export async function printOrphanNotes(
  { console }: CliContext,
  flags: { readonly json?: true; readonly prune?: true },
  left: readonly Key[],
): Promise<void> {
  if (flags.json === true) return;
  for (const name of left.map(deploymentName)) {
    // Only the name of a document has a dot. A volume cannot be deleted before its users.
    const deleteHint = name.includes(".") || isHolderName(name) ? "" : `; muster delete ${name} deletes it`;
    const next =
      flags.prune === true
        ? `it was kept because other deployments were rejected or are not running${deleteHint}`
        : isHolderName(name)
          ? "--prune unmounts it, and keeps its data"
          : "--prune deletes it";
    await console.writeError(`note: ${formatName(name)} is no longer in the file: ${next}\n`);
  }
}

/**
 * Returns the note for a deployment that was updated although another part of the same apply failed. The note
 * says that the update is not rolled back.
 */
export function formatKeptUpdate({ key, update }: DeploymentWrite): string {
  const name = deploymentName(key);
  const version = update?.undoTo;
  const undo =
    version === undefined ? "" : `; ${commandOf({ kind: "undo", deployment: name, version })} rolls it back`;
  return `${name} was updated and keeps its new version${undo}`;
}

function formatGuestNote({ source, cause }: Extract<Note, { kind: "guest-volume" }>): string {
  const reason = {
    "not-found": "does not exist; correct the mount's from, or apply that deployment",
    pruned: "is pruned by this apply; correct the mount's from, or keep that deployment",
    "no-copies": "lacks copies: 2; correct the mount's from, or add copies to that deployment",
    "no-volume": "has no replicated volume of that name; correct the mount's volume",
    "no-replica": `has no replica ${source.replica}; correct the mount's from, or scale that deployment up`,
  }[cause];
  return `the job cannot run without the volume ${source.volume}: ${deploymentName(source)} ${reason}`;
}

function formatCsiNote({ volume, driver, cause }: Extract<Note, { kind: "csi" }>): string {
  return {
    "no-driver": `volume ${volume} needs the CSI driver ${driver}, which is not among the deployments that you can see; replicas start only where it runs`,
    "no-fencing": `if the machine with volume ${volume} dies, the replica waits for it or for muster volume forget, because the CSI driver ${driver} lacks fences: true`,
    "other-data": `volume ${volume} gets another source, which may be empty; its present data is kept, but not copied`,
    "not-modified": `the new size and parameters of volume ${volume} apply only to volumes that do not exist yet`,
  }[cause];
}
