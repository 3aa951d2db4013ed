/**
 * Fetches and prints the last log lines of a failed container, which usually contain the reason for the
 * failure.
 */
import { stripVTControlCharacters } from "node:util";
import type { LogQuery } from "../../../api/containers.ts";
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { JobView } from "../../../model/jobs/job.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import type { CliContext } from "../../terminal/console.ts";

const linesMax = 5;
const lineLengthMax = 300;
/**
 * Total timeout for all log requests, so that fetching the output barely delays the command's error message.
 */
const logTimeoutMs = 3_000;

function logTimeoutSignal({ console }: CliContext): AbortSignal {
  return AbortSignal.any([console.interrupted, AbortSignal.timeout(logTimeoutMs)]);
}

/**
 * Prints the crash output of these deployments to standard error. Prints nothing if no container has failed
 * or the logs are unavailable.
 */
export async function printCrashOutput(
  context: CliContext,
  client: MusterClient,
  keys: readonly DeploymentKey[],
): Promise<void> {
  const signal = logTimeoutSignal(context);
  for (const key of keys) {
    if (signal.aborted) return;
    const view = await client.inspect(key).catch(() => undefined);
    if (view === undefined) continue;
    const output =
      view.job !== undefined
        ? await outputOfRun(client, view, failedRun(view.job), signal)
        : (await outputOfVersion(client, view, view.rollout?.failure?.version, signal)) ||
          (await outputOfReplica(client, view, signal));
    if (output !== "") await context.console.writeError(output);
  }
}

export async function printRunCrashOutput(
  context: CliContext,
  client: MusterClient,
  key: DeploymentKey,
  run: number,
): Promise<void> {
  const output = await outputOfRun(client, key, run, logTimeoutSignal(context));
  if (output !== "") await context.console.writeError(output);
}

/**
 * Returns the number of the job run whose crash output should be shown: the active run if its last attempt
 * failed, or, without an active run, the last run if it did not succeed.
 */
function failedRun({ working, last }: JobView): number | undefined {
  if (working !== undefined) return working.reason === undefined ? undefined : working.number;
  return last?.result === "ok" ? undefined : last?.number;
}

async function outputOfRun(
  client: MusterClient,
  key: DeploymentKey,
  run: number | undefined,
  signal: AbortSignal,
): Promise<string> {
  const text = run === undefined ? "" : await excerpt(client, key, { run, signal });
  return text === "" ? "" : `last output of run ${run} of ${deploymentName(key)}:\n${text}`;
}

/**
 * Returns the crash output of `versions` (default: the version reported as failed), as paragraphs to append
 * to other text.
 */
export async function formatFailedVersionOutput(
  context: CliContext,
  client: MusterClient,
  view: DeploymentView,
  versions: readonly (number | undefined)[] = [view.rollout?.failure?.version],
): Promise<string> {
  const signal = logTimeoutSignal(context);
  const all = await Promise.all(versions.map((version) => outputOfVersion(client, view, version, signal)));
  return all.map((output) => (output === "" ? "" : `\n${output}`)).join("");
}

async function outputOfVersion(
  client: MusterClient,
  view: DeploymentView,
  version: number | undefined,
  signal: AbortSignal,
): Promise<string> {
  if (version === undefined) return "";
  const text = await excerpt(client, view, { previous: true, version, signal });
  return text === "" ? "" : `last output of version ${version} of ${deploymentName(view)}:\n${text}`;
}

async function outputOfReplica(
  client: MusterClient,
  view: DeploymentView,
  signal: AbortSignal,
): Promise<string> {
  const failed = view.replicas
    .flatMap(({ replica, containers }) => containers.map((container) => ({ replica, container })))
    .find(({ container }) => (container.exitCode ?? 0) !== 0);
  if (failed === undefined) return "";
  const { replica, container } = failed;
  const text = await excerpt(client, view, { replica, container: container.name, signal });
  return text === "" ? "" : `last output of ${deploymentName(view)}/${replica}:\n${text}`;
}

/**
 * Returns the last log lines, indented and without terminal control sequences. Returns the empty string if
 * the logs are unavailable.
 */
async function excerpt(
  client: MusterClient,
  { namespace, name }: DeploymentKey,
  which: Omit<LogQuery, "follow">,
): Promise<string> {
  let text = "";
  try {
    for await (const line of client.logs({ namespace, name }, { ...which, tail: linesMax, follow: false }))
      if (line.isNote !== true)
        text += `  ${withoutControlChars(stripVTControlCharacters(line.text).slice(0, lineLengthMax))}\n`;
  } catch {
    // The caller reports the failure even without the container's output.
  }
  return text;
}
