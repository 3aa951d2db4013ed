import { usageFailure } from "../../terminal/failure.ts";
import { readSetting } from "../../terminal/input.ts";

/** Returns the first line of the file given with `--passphrase-file`. */
export async function readPassphrase(path: string, interrupted: AbortSignal): Promise<string> {
  const next = "write it to a file that only you can read, and pass that with --passphrase-file";
  const bytes = await readSetting(path, { what: "the passphrase", next }, interrupted);
  const [passphrase = ""] = new TextDecoder().decode(bytes).split(/\r?\n/, 1);
  if (passphrase === "")
    throw usageFailure(`the first line of ${path} is empty, but must contain the passphrase`);
  return passphrase;
}
