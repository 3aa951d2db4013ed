/** `muster gitops`: shows the status of the GitOps add-on, and pauses or resumes it. */
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { pauseKey } from "../../model/storage/store.ts";
import { sanitize } from "../../model/sanitize.ts";
import { readPause } from "../../addons/gitops/pause.ts";
import { readStatus, statusLines } from "../../addons/gitops/status.ts";
import type { Instance } from "../../addons/addon.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { poll, type WaitOptions } from "../../client/waiting/wait.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { waitWithProgress } from "../deployments/wait-with-progress.ts";
import { waitTimeoutMsDefault } from "../deployments/writes.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { listInstalledAddons, addonNameOf } from "./declaration.ts";

export function registerGitops(program: Program, context: CliContext): void {
  const gitops = program.command("gitops").helpCommand(false);
  gitops
    .command("pause")
    .description(
      "stop applying commits and reverting manual changes in the namespace; waits for a running apply to finish",
    )
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const results: PauseResult[] = [];
      for (const self of await instancesIn(client, flags.namespace)) {
        const { changed } = await client.stores.put(self, pauseKey, "paused");
        results.push({ ...self, isPaused: true, changed });
      }
      await waitWithProgress(context, options.timeout, async (wait) => {
        for (const { namespace, name } of results) await waitUntilPaused(client, { namespace, name }, wait);
      });
      await show(context, flags, results, () => results.map(formatResult).join(""));
    });
  gitops
    .command("resume")
    .description("resume applying commits and reverting manual changes")
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const results: PauseResult[] = [];
      for (const self of await instancesIn(client, flags.namespace)) {
        const { changed } = await client.stores.remove(self, pauseKey);
        results.push({ ...self, isPaused: false, changed });
      }
      await show(context, flags, results, () => results.map(formatResult).join(""));
    });
  gitops
    .argument("[name]", "NAME or NAMESPACE/NAME of the GitOps deployment", "gitops")
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const self = deploymentTarget(name, flags.namespace);
      const { running } = await client.inspect(self).catch((error: unknown) => {
        if (!(error instanceof ProblemError) || error.problem.code !== "not-found") throw error;
        const next = "muster add lists the add-ons; the subcommands of gitops are pause and resume";
        throw new CommandFailure({ code: "not-found", message: error.message, next });
      });
      // The add-on reports its status through its key-value store, so the status cannot say that the store
      // has lost quorum. After quorum loss, print the last known status and then fail with the quorum error.
      const { status, lines } = await describe(client, self, false).catch(async (error: unknown) => {
        if (!(error instanceof ProblemError)) throw error;
        if (error.problem.code === "forbidden")
          throw new CommandFailure({
            code: "forbidden",
            message: `cannot read the GitOps status from its store: ${error.message}`,
            next: `muster logs ${deploymentName(self)} shows each outcome and its causes`,
          });
        if (error.problem.code !== "no-quorum") throw error;
        const last = await describe(client, self, true);
        await show(context, flags, last.status, () => textOf(last.lines));
        throw error;
      });
      const idle = `${deploymentName(self)} is not running: muster inspect ${deploymentName(self)} shows why`;
      await show(context, flags, { ...status, isRunning: running > 0 }, () =>
        textOf([...lines, ...(running === 0 ? [idle] : [])]),
      );
    });
}

/**
 * Returns the GitOps status, as data and as lines of text. The pause state is read from the store's pause
 * key, because the add-on updates the status with a delay, and not at all while the add-on is stopped.
 */
async function describe(client: MusterClient, self: Instance, stale: boolean) {
  const { pauseVersion: _copy, ...status } = (await readStatus(client, self, stale)).status;
  const isPaused = (await readPause({ client, self }, stale)) !== undefined;
  const paused = isPaused ? [`paused: ${pausedText(self)}`] : [];
  return { status: { ...status, isPaused }, lines: [...paused, ...statusLines(status, Date.now())] };
}

function textOf(lines: readonly string[]): string {
  return lines.length === 0
    ? "GitOps has not fetched a commit yet\n"
    : lines.map((line) => `${sanitize(line)}\n`).join("");
}

interface PauseResult extends Instance {
  readonly isPaused: boolean;
  readonly changed: boolean;
}

function pausedText({ namespace }: Instance): string {
  return `nothing is applied or reverted until muster gitops resume -n ${namespace}`;
}

function formatResult(result: PauseResult): string {
  const name = deploymentName(result);
  if (result.isPaused) return `${name}: ${result.changed ? "" : "already "}paused; ${pausedText(result)}\n`;
  return `${name}: ${result.changed ? "resumed" : "was not paused"}\n`;
}

/** Returns the namespace's GitOps add-ons; throws when it has none. */
async function instancesIn(client: MusterClient, namespace: string): Promise<readonly Instance[]> {
  const views = (await listInstalledAddons(client, namespace)).filter(
    ({ spec }) => addonNameOf(spec) === "gitops",
  );
  if (views.length > 0) return views.map(({ name }) => ({ namespace, name }));
  throw new CommandFailure({
    code: "not-found",
    message: `no GitOps add-on was found in the namespace ${namespace}`,
    next: "muster add lists the add-ons; -n selects another namespace",
  });
}

/**
 * Resolves once the add-on has confirmed the pause or has no replica. A replica that starts later reads the
 * pause key before it applies anything.
 */
async function waitUntilPaused(client: MusterClient, self: Instance, options: WaitOptions): Promise<void> {
  const name = deploymentName(self);
  const next = `the pause is still requested; muster logs ${name} shows what the add-on is doing`;
  await poll({ name, lacks: "has not confirmed the pause", next }, options, async () => {
    const version = await readPause({ client, self });
    if (version === undefined)
      throw new CommandFailure({
        code: "conflict",
        message: `another user resumed the GitOps add-on ${name} before the pause was confirmed`,
        next: `muster gitops pause -n ${self.namespace} pauses it again`,
      });
    const { status } = await readStatus(client, self, false);
    if (status.pauseVersion === version) return { done: true, state: "" };
    const { replicas, freshness } = await client.inspect(self);
    const isStopped = freshness.source === "steward" && replicas.length === 0;
    return { done: isStopped ? true : undefined, state: "an apply may still be running" };
  });
}
