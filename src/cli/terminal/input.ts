/** Small files that flags name. */
import { readAtMost } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { errorMessage } from "../../model/error-message.ts";

/** Far over what settings, an invite or a passphrase take. */
const settingBytesMax = 8 * 1024 * 1024;

/** A file that a flag names. Throws CommandFailure, which calls it `what` and says `next`. */
export async function readSetting(
  path: string,
  {
    what,
    next,
    code = "usage",
  }: { readonly what: string; readonly next: string; readonly code?: "usage" | "invalid-request" },
  interrupted: AbortSignal,
): Promise<Buffer> {
  const failure = (why: string): Error =>
    new CommandFailure({ code, message: `cannot read ${what}: ${why}`, next });
  const bytes = await readAtMost(path, settingBytesMax, interrupted).catch((error: unknown) => {
    if (error instanceof CommandFailure) throw error;
    throw failure(errorMessage(error));
  });
  if (bytes === undefined) throw failure(`${path} is larger than 8 MiB`);
  return bytes;
}
