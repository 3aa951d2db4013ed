import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { allKnown } from "../../model/deployment/listed-deployment.ts";
import { hasSucceeded } from "../../model/deployment/ended.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import {
  tagNotes,
  tagsOfRestart,
  tagsOfRestarts,
  type MovedTags,
} from "../../applying/deployments/moved-tags.ts";
import { writeEach } from "../../applying/batch-writes.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { parseName } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { connect, show, type AgentFlags, type Program } from "../root.ts";
import { replicaTarget, type Target } from "../terminal/target.ts";
import { waitUntilRestarted } from "../../client/waiting/wait.ts";
import { allOf, allOption, nameUnlessAll } from "./all-flag.ts";
import { hasRunningService } from "./compose-notes.ts";
import { refuseEditedFiles } from "./project-edits.ts";
import { printNotes } from "../volumes/snapshots/progress.ts";
import { pullOption } from "./apply/file-flags.ts";
import { waitWithProgress } from "./wait-with-progress.ts";
import { showWrites, waitTimeoutMsDefault, type WriteFlags } from "./writes.ts";
import type { Write } from "../../applying/changes.ts";

interface RestartFlags extends AgentFlags, WriteFlags {
  readonly pull?: "always";
  readonly container?: string;
}

export function registerRestart(program: Program, context: CliContext): void {
  program
    .command("restart")
    .argument("[name]", "NAME or NAME/REPLICA, optionally prefixed with NAMESPACE/")
    .option(...allOption)
    .option("-c, --container <name>", "restart only this container (requires NAME/REPLICA)", flag(parseName))
    .addOption(pullOption())
    .option("--wait", "wait until the restarted replicas are running and ready")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (nameArgument, _options, command) => {
      const flags = command.optsWithGlobals();
      const name = nameUnlessAll(nameArgument, flags);
      if (name === undefined) {
        if (flags.container !== undefined) throw containerWithoutReplicaError();
        await restartNamespace(context, flags);
        return;
      }
      const { key, replica } = replicaTarget(name, flags.namespace);
      if (replica !== undefined && flags.pull !== undefined)
        throw usageFailure(
          "--pull cannot be used with a single replica, because all replicas run the same image",
          `omit the replica: muster restart ${deploymentName(key)} --pull always`,
        );
      if (replica !== undefined) await restartOne(context, { key, replica }, flags);
      else if (flags.container === undefined) await restartAll(context, key, flags);
      else throw containerWithoutReplicaError();
    });
}

function containerWithoutReplicaError(): Error {
  return usageFailure("--container requires a single replica", "specify the replica as NAME/REPLICA");
}

async function restartNamespace(
  context: CliContext,
  flags: RestartFlags & { readonly namespace: string },
): Promise<void> {
  const client = connect(flags, context);
  const all = allKnown(await allOf(client, flags.namespace), "nothing was restarted");
  // Otherwise a database migration, for example, would run a second time while its database is also restarting.
  const ended = all.filter(hasSucceeded);
  if (flags.json !== true)
    for (const name of ended.map(deploymentName))
      await context.console.writeError(
        `note: ${name} has completed and was skipped; muster restart ${name} runs it again\n`,
      );
  const others = all.filter((view) => !ended.includes(view));
  await checkRestart(context, client, flags, others);
  const tagsOf = await tagsOfRestarts(client, others, flags);
  const { writes, ...rest } = await writeEach(others, (view) => restarted(client, view, tagsOf(view)));
  await showWrites(context, client, writes, flags, rest);
}

/** Refuses a restart that would ignore an edited file, and prints the notes about its deployments. */
async function checkRestart(
  context: CliContext,
  client: MusterClient,
  flags: RestartFlags,
  views: readonly DeploymentView[],
): Promise<void> {
  await refuseEditedFiles(context, client, views);
  if (flags.json === true) return;
  await printNotes(context, flags, [
    ...(hasRunningService(views)
      ? ["a restart creates new containers, so files outside volumes and bind mounts are lost"]
      : []),
    ...views
      .filter(({ spec }) => isStopped(spec))
      .map(deploymentName)
      .map((name) => `${name} is stopped, and a restart does not start it; muster scale ${name} N does`),
  ]);
}

/** Restarts one replica in place, on its current node. */
async function restartOne(
  context: CliContext,
  { key, replica }: { readonly key: Target["key"]; readonly replica: number },
  flags: RestartFlags,
): Promise<void> {
  const client = connect(flags, context);
  const view = await client.inspect(key);
  const before = view.replicas.find((one) => one.replica === replica)?.restarts ?? 0;
  await checkRestart(context, client, flags, [view]);
  await client.restartReplica(key, replica, flags.container);
  if (flags.wait === true)
    await waitWithProgress(context, flags.timeout, (options) =>
      waitUntilRestarted(client, key, { replica, before }, options),
    );
  const done = { ...key, replica, restarted: true };
  const text = flags.wait === true ? "restarted" : "being restarted";
  await show(context, flags, done, () => `${deploymentName(key)}/${replica}: ${text}\n`);
}

/** Replaces all replicas with a rolling update. */
async function restartAll(context: CliContext, key: Target["key"], flags: RestartFlags): Promise<void> {
  const client = connect(flags, context);
  const view = await client.inspect(key).catch(ignoreRefusal);
  await checkRestart(context, client, flags, view === undefined ? [] : [view]);
  const tags = await tagsOfRestart(client, key, flags);
  await showWrites(context, client, [await restarted(client, key, tags)], flags);
}

async function restarted(client: MusterClient, key: Target["key"], tags: MovedTags): Promise<Write> {
  const response = await client.restart(key, tags.pins);
  return { kind: "deployment", key, response, notes: tagNotes(tags) };
}
