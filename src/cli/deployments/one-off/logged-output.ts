/** Prints the output of a one-off run from its log, for runs that ended before the CLI could attach. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Console } from "../../terminal/console.ts";

/**
 * Copies log lines to the console until `ended` resolves. A followed log stream never ends by itself, so the
 * stream is aborted when `ended` resolves. The log is then read once more for the lines that were not yet
 * printed.
 */
export async function copyLogs<End>(
  client: MusterClient,
  console: Console,
  key: DeploymentKey,
  ended: Promise<End>,
): Promise<End> {
  let written = 0;
  const copy = async (follow: boolean, signal: AbortSignal): Promise<void> => {
    let read = 0;
    for await (const { stream, text } of client.logs(key, { follow, signal })) {
      if (++read <= written) continue;
      written = read;
      await (stream === "stdout" ? console.write(`${text}\n`) : console.writeError(`${text}\n`));
    }
  };
  const over = new AbortController();
  const [end] = await Promise.all([ended.finally(() => over.abort()), copy(true, over.signal)]);
  await copy(false, console.interrupted);
  return end;
}
