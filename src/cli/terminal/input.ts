/** Reads small files whose paths are given in flags. */
import { readAtMost } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { errorMessage } from "../../model/error-message.ts";

/** Size limit, far above the size of any settings file, invite or passphrase. */
const settingBytesMax = 8 * 1024 * 1024;

/**
 * Reads the file at `path`. Throws a CommandFailure that describes the file as `what` and has `next` as its
 * hint.
 */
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
