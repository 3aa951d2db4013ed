import { resolve } from "node:path";
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { hasIdentity } from "../../../node/data-directory.ts";
import { RestoredFleet } from "../../../backup/restored-fleet.ts";
import type { CliContext } from "../../terminal/console.ts";
import { readPassphrase } from "./passphrase.ts";
import { selfCommand } from "../self-command.ts";

/**
 * Validates a backup, prints its note about access and returns its fleet, without changing anything. Rejects with
 * ProblemError if the backup cannot be restored on this machine.
 */
export async function restorable(
  file: string,
  { passphraseFile, partial, json }: { passphraseFile?: string; partial?: true; json?: true },
  dataDirectory: string,
  { console }: CliContext,
): Promise<RestoredFleet> {
  if (hasIdentity(dataDirectory))
    throw new ProblemError({
      code: "conflict",
      message: `nothing was restored: this machine is already a member of a fleet (${dataDirectory})`,
      next: `muster up starts that fleet and resumes an interrupted restore; to replace the fleet with a backup, see ${manualCommand("guides/backup")}`,
    });
  const secret = passphraseFile && { passphrase: await readPassphrase(passphraseFile, console.interrupted) };
  const fleet = new RestoredFleet(selfCommand(), { file: resolve(file), isPartial: partial, ...secret });
  const note = await fleet.check();
  // Printed now, because an interrupted restore resumes without the file. A detached agent's log takes no stdout.
  await (json === true ? console.writeError(note) : console.write(note));
  return fleet;
}
