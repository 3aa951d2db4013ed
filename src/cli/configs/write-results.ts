/** Prints the result of a new version of a config or secret, and waits for the deployments that use it. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { poll, waitUntilReady, type WaitOptions } from "../../client/waiting/wait.ts";
import { formatReason } from "../../format/event-cause.ts";
import { stopsFirstWarning } from "../../model/deployment/stop-first.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import {
  embeddedConfigOf,
  formatDeclinedConfigs,
  type ConfigKind,
  type ConfigWriteResponse,
  type NotifiedUser,
} from "../../model/storage/config.ts";
import { waitWithProgress } from "../deployments/wait-with-progress.ts";
import { show } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { SeveralFailures } from "../terminal/failure.ts";
import { interruptedDeployments } from "./interrupted-deployments.ts";

export type ConfigWrite = DeploymentKey & ConfigWriteResponse;

export interface WriteCommand<MoreFlags = unknown> {
  readonly context: CliContext;
  readonly client: MusterClient;
  readonly kind: ConfigKind;
  readonly flags: MoreFlags & { readonly json?: true; readonly wait?: true; readonly timeout: number };
}

export async function finishWrite(command: WriteCommand, write: ConfigWrite): Promise<void> {
  await showWrite(command, write);
  await awaitUsers(command, [write]);
}

export function showWrite({ context, flags, kind }: WriteCommand, write: ConfigWrite): Promise<void> {
  return show(context, flags, write, () => formatSetResult(kind, write));
}

/** Warns about downtime, and with `--wait` waits for the deployments. */
export async function awaitUsers(
  { context, client, flags }: WriteCommand,
  writes: readonly ConfigWrite[],
): Promise<void> {
  if (flags.json !== true) {
    const names = await Promise.all(writes.map((write) => interruptedDeployments(client, write, write)));
    for (const name of new Set(names.flat()))
      await context.console.writeError(`note: ${name}: ${stopsFirstWarning}\n`);
  }
  if (flags.wait !== true) return;
  const results = await waitWithProgress(context, flags.timeout, (wait) =>
    Promise.allSettled(
      writes.flatMap(({ users, version, ...key }) =>
        users.map((user) => waitForConsumer(client, { key, user, version }, wait)),
      ),
    ),
  );
  const lines = results.flatMap((end) => (end.status === "fulfilled" ? end.value : []));
  if (flags.json !== true) await context.console.write(lines.join(""));
  const failures = results.flatMap((end): unknown[] => (end.status === "rejected" ? [end.reason] : []));
  if (failures.length > 0) throw failures.length === 1 ? failures[0] : new SeveralFailures(failures);
}

const declinedHint = "set a working value, or retry this value with --again";

/**
 * Waits until the deployment `user` runs with `version` of the config or secret `key`, and returns the lines
 * to print. Throws if the deployment rolls back to an earlier version of the config or secret.
 */
async function waitForConsumer(
  client: MusterClient,
  {
    key,
    user,
    version,
  }: { readonly key: DeploymentKey; readonly user: NotifiedUser; readonly version: number },
  options: WaitOptions,
): Promise<readonly string[]> {
  const own = { namespace: key.namespace, name: user.name };
  const name = `${own.namespace}/${own.name}`;
  const waitSubject = {
    name,
    lacks: `has not received version ${version} yet`,
    next: "the deployment gets the version when its leader responds again",
  };
  const view = await poll(waitSubject, options, async () => {
    const seen = await client.inspect(own);
    const config = embeddedConfigOf(seen.spec.template.configs, key.name);
    const hasVersion =
      config === undefined ||
      workloadOf(seen.spec).kind === "one-off" ||
      (config.declined ?? config).version >= version;
    return { done: hasVersion ? seen : undefined, state: `${name} ${waitSubject.lacks}` };
  });
  const config = embeddedConfigOf(view.spec.template.configs, key.name);
  if (config === undefined || workloadOf(view.spec).kind === "one-off") return [];
  if (config.declined?.version === version)
    throw new CommandFailure({
      code: "failed",
      message: `${name} ${formatDeclinedConfigs({ ...view.spec.template, configs: [config] }, formatReason).join()}`,
      next: declinedHint,
    });
  const isUnderWay = view.rollout?.status !== "done" && view.rollout?.failure === undefined;
  if (user.effect !== "update" && (!isUnderWay || user.effect === "reload" || user.effect === "next-run"))
    return [];
  const taken = user.taken ?? {
    templateHash: view.templateHash,
    epoch: view.epoch,
    index: view.freshness.index,
  };
  await waitUntilReady(
    client,
    own,
    { ...taken, deployment: view.id, desired: view.desired, changed: true, notes: [] },
    options,
  ).catch(async (error: unknown) => {
    if (!(error instanceof CommandFailure) || error.problem.code !== "failed") throw error;
    // If the rollout failed because of the new value, replace the default hint, which suggests changing the
    // manifest.
    const seen = await client.inspect(own).catch(() => undefined);
    const isDeclined = embeddedConfigOf(seen?.spec.template.configs, key.name)?.declined?.version === version;
    throw isDeclined ? new CommandFailure({ ...error.problem, next: declinedHint }) : error;
  });
  return [`${name}: runs with version ${version}\n`];
}

const effectMessages: Readonly<Record<NotifiedUser["effect"], string | undefined>> = {
  update: "its replicas are replaced",
  reload: "its files are rewritten and its containers are signalled",
  "next-run": "uses it from its next run",
  untold: "its leader did not respond; if the deployment uses this value, it gets the new version later",
  none: undefined,
};

function formatSetResult(
  kind: ConfigKind,
  { namespace, name, version, changed, users }: ConfigWrite,
): string {
  const lines = users.flatMap((user) => {
    const text = effectMessages[user.effect];
    return text === undefined ? [] : `${namespace}/${user.name}: ${text}\n`;
  });
  return `${kind} ${namespace}/${name}: ${changed ? "" : "unchanged, "}version ${version}\n${lines.join("")}`;
}
