/** Formats the notes of `apply` and `plan` for the command line. */
import { deploymentName } from "../../model/spec.ts";
import { stopsFirstWarning } from "../../model/stop-first.ts";
import type { Key, Write } from "../../applying/kind.ts";
import type { Note } from "../../applying/note.ts";
import { formatBlock } from "../../client/entrance/blocked-names.ts";
import { symptomWords, troubleWords } from "../../format/trouble-words.ts";
import type { CliContext } from "../terminal/console.ts";
import { commandOf } from "../../model/advice-words.ts";

const together = new Intl.ListFormat("en-GB");

export function noteWords(key: Key, note: Note): string {
  switch (note.kind) {
    case "not-known":
    case "not-scraped":
    case "host-port":
      return note.reason;
    case "no-entrance":
      return "its hosts lead nowhere until the fleet has an entrance: muster add entrance mail=YOUR-ADDRESS";
    case "stops-first":
      return stopsFirstWarning;
    case "ends-failure":
      return "apply clears the problem of the version that failed and was rolled back";
    case "host-taken": {
      const { cause, next } = formatBlock(note.host, note);
      return `${note.name} leads nowhere: ${cause}; ${next}`;
    }
    case "port-nowhere":
      return symptomWords({ kind: "port-nowhere", ...note.place });
    case "firewall": {
      const { what, next } = troubleWords(key, note.trouble);
      return `${what}; ${next}`;
    }
    case "gathered":
      return `${together.format(note.names)} share the ${note.volumes.length === 1 ? "volume" : "volumes"} ${together.format(note.volumes)}: all ${note.replicas} replicas run on one machine, and are down while it is`;
    case "replicas-gathered":
      return note.replicas === "everywhere"
        ? `it does not run everywhere but ${onMachineWith(note.volumes)}`
        : `all ${note.replicas} replicas run ${onMachineWith(note.volumes)}, and are down while it is`;
    case "image-brought":
      return `${note.image} is ${note.after} now, in place of ${note.before}`;
    case "image-not-brought":
      return `${note.image} means another image now (${note.after}, not ${note.before}); --pull always brings it`;
    case "tag-not-known":
      return `what ${note.image} means now is not known: ${note.reason}`;
  }
}

function onMachineWith(volumes: readonly string[]): string {
  return `on one machine, the one with the ${volumes.length === 1 ? "volume" : "volumes"} ${volumes.join(", ")}`;
}

/**
 * Prints a note to standard error for each deployment that is no longer in the files. With `prune`, these
 * were kept because another deployment failed.
 */
export async function tellLeftOver(
  { console }: CliContext,
  flags: { readonly json?: true; readonly prune?: true },
  left: readonly Key[],
): Promise<void> {
  if (flags.json === true) return;
  for (const name of left.map(deploymentName)) {
    const next =
      flags.prune === true
        ? `it stays, because not all others were accepted and run; muster delete ${name} ends it`
        : "--prune deletes it";
    await console.complain(`note: ${name} is not in the file any more: ${next}\n`);
  }
}

/** Returns the note for a deployment that was updated successfully by an apply that failed overall. */
export function stayingWords({ key, update }: Write): string {
  const name = deploymentName(key);
  const version = update?.undoTo;
  const undo =
    version === undefined ? "" : `; ${commandOf({ kind: "undo", deployment: name, version })} takes it back`;
  return `${name} has its new version and keeps it${undo}`;
}
