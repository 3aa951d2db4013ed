import { resolve } from "node:path";
import { manualCommand } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { hasIdentity } from "../../../node/data-directory.ts";
import { RestoredFleet } from "../../../backup/restored-fleet.ts";
import { readPassphrase } from "./passphrase.ts";
import { selfCommand } from "../self-command.ts";

/**
 * Validates a backup and returns its fleet and a note for the user, without changing anything. Rejects with
 * ProblemError if the backup cannot be restored on this machine.
 */
export async function restorable(
  {
    file,
    passphraseFile,
    isPartial,
  }: { readonly file: string; readonly passphraseFile: string | undefined; readonly isPartial: boolean },
  dataDirectory: string,
  interrupted: AbortSignal,
): Promise<{ readonly fleet: RestoredFleet; readonly note: string }> {
  if (hasIdentity(dataDirectory))
    throw new ProblemError({
      code: "conflict",
      message: `nothing was restored: this machine is already a member of a fleet (${dataDirectory})`,
      next: `muster up starts that fleet and resumes an interrupted restore; to replace the fleet with a backup, see ${manualCommand("guides/backup")}`,
    });
  const secret =
    passphraseFile === undefined ? {} : { passphrase: await readPassphrase(passphraseFile, interrupted) };
  const fleet = new RestoredFleet(selfCommand(), { file: resolve(file), isPartial, ...secret });
  return { fleet, note: await fleet.check() };
}
