/** What a program that has failed wrote last: the reason stands there more often than anywhere else. */
import { stripVTControlCharacters } from "node:util";
import type { LogQuery } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import type { JobView } from "../../model/jobs/job.ts";
import { deploymentName } from "../../model/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { withoutUnseen } from "../../model/unseen.ts";
import type { CliContext } from "../terminal/console.ts";

const linesMax = 5;
const lineLengthMax = 300;
/** For all together: what is told besides must not keep the failures themselves back. */
const patienceMs = 3_000;

function patience({ console }: CliContext): AbortSignal {
  return AbortSignal.any([console.interrupted, AbortSignal.timeout(patienceMs)]);
}

/** To standard error; nothing where no program has failed, or nobody tells. */
export async function tellLastWords(
  context: CliContext,
  client: MusterClient,
  keys: readonly DeploymentKey[],
): Promise<void> {
  const signal = patience(context);
  for (const key of keys) {
    if (signal.aborted) return;
    const view = await client.inspect(key).catch(() => undefined);
    if (view === undefined) continue;
    const words =
      view.job !== undefined
        ? await ofRun(client, view, failedRun(view.job), signal)
        : (await ofVersion(client, view, view.rollout?.failure?.version, signal)) ||
          (await ofReplica(client, view, signal));
    if (words !== "") await context.console.complain(words);
  }
}

export async function tellLastWordsOfRun(
  context: CliContext,
  client: MusterClient,
  key: DeploymentKey,
  run: number,
): Promise<void> {
  const words = await ofRun(client, key, run, patience(context));
  if (words !== "") await context.console.complain(words);
}

/** Or the one at work whose last try has failed. */
function failedRun({ working, last }: JobView): number | undefined {
  if (working !== undefined) return working.reason === undefined ? undefined : working.number;
  return last?.result === "ok" ? undefined : last?.number;
}

async function ofRun(
  client: MusterClient,
  key: DeploymentKey,
  run: number | undefined,
  signal: AbortSignal,
): Promise<string> {
  const text = run === undefined ? "" : await excerpt(client, key, { run, signal });
  return text === "" ? "" : `run ${run} of ${deploymentName(key)} wrote last:\n${text}`;
}

/** Of these versions, or of the one that is said to have failed; each is a paragraph to stand below other text. */
export async function failedVersionWords(
  context: CliContext,
  client: MusterClient,
  view: DeploymentView,
  versions: readonly (number | undefined)[] = [view.rollout?.failure?.version],
): Promise<string> {
  const signal = patience(context);
  const all = await Promise.all(versions.map((version) => ofVersion(client, view, version, signal)));
  return all.map((words) => (words === "" ? "" : `\n${words}`)).join("");
}

async function ofVersion(
  client: MusterClient,
  view: DeploymentView,
  version: number | undefined,
  signal: AbortSignal,
): Promise<string> {
  if (version === undefined) return "";
  const text = await excerpt(client, view, { previous: true, version, signal });
  return text === "" ? "" : `version ${version} of ${deploymentName(view)} wrote last:\n${text}`;
}

async function ofReplica(client: MusterClient, view: DeploymentView, signal: AbortSignal): Promise<string> {
  const failed = view.replicas
    .flatMap(({ replica, containers }) => containers.map((container) => ({ replica, container })))
    .find(({ container }) => (container.exitCode ?? 0) !== 0);
  if (failed === undefined) return "";
  const { replica, container } = failed;
  const text = await excerpt(client, view, { replica, container: container.name, signal });
  return text === "" ? "" : `${deploymentName(view)}/${replica} wrote last:\n${text}`;
}

/** Indented, and with nothing that a terminal would obey; empty when nobody tells. */
async function excerpt(
  client: MusterClient,
  { namespace, name }: DeploymentKey,
  which: Omit<LogQuery, "follow">,
): Promise<string> {
  let text = "";
  try {
    for await (const line of client.logs({ namespace, name }, { ...which, tail: linesMax, follow: false }))
      if (line.isNote !== true)
        text += `  ${withoutUnseen(stripVTControlCharacters(line.text).slice(0, lineLengthMax))}\n`;
  } catch {
    // The failure itself is told all the same.
  }
  return text;
}
