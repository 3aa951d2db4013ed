/**
 * `muster secret` and `muster config`. Both have the same subcommands, except that only a config can be
 * printed.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import {
  configNamePattern,
  configNameRule,
  embeddedConfigOf,
  formatDeclinedConfigs,
  type ConfigWriteResponse,
  type ConfigKind,
  type ConfigVersion,
  type ConfigView,
  type NotifiedUser,
} from "../../model/storage/config.ts";
import { bytesOfContent } from "../../model/container/file-content.ts";
import { stopsFirstWarning } from "../../model/deployment/stop-first.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { discardOption } from "../terminal/discard-option.ts";
import { formatAge } from "../../format/duration.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { poll, waitUntilReady, type WaitOptions } from "../../client/waiting/wait.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { waitWithProgress } from "../deployments/wait-with-progress.ts";
import { waitTimeoutMsDefault } from "../deployments/writes.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { SeveralFailures, usageFailure } from "../terminal/failure.ts";
import { flag, parseCount } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { readContent } from "./read-content.ts";
import { interruptedDeployments } from "./interrupted-deployments.ts";
import { groups } from "../usage/groups.ts";
import { formatReason } from "../../format/event-cause.ts";

const nameHelp = "NAME or NAMESPACE/NAME";
const waitHelp = "wait until the deployments that use it run the new version, or have rolled back";

export const configCommands = [
  {
    name: "secret",
    group: groups.files,
    description: "manage secrets (passwords and keys) that deployments reference by name",
    register: registerSecret,
  },
  {
    name: "config",
    group: groups.files,
    description: "manage configs, which work like secrets but can be read back",
    register: registerConfig,
  },
];

function registerSecret(program: Program, context: CliContext): void {
  registerKind(program, context, "secret");
}

function registerConfig(program: Program, context: CliContext): void {
  registerKind(program, context, "config")
    .command("get")
    .description("print a config")
    .argument("<name>", nameHelp)
    .option("--at <version>", "a version from the history (default: the newest)", flag(parseCount))
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const found = await connect(flags, context).configs.content(
        targetOf(name, flags.namespace),
        options.at,
      );
      if (flags.json === true) return show(context, flags, found, () => "");
      const { console } = context;
      if (found.binary === true && (console.isOutputTerminal ?? console.terminal !== undefined))
        throw usageFailure(
          "the config is binary and cannot be printed to a terminal",
          "redirect the output to a file",
        );
      await console.write(found.binary === true ? bytesOfContent(found) : found.content);
    });
}

function registerKind(program: Program, context: CliContext, kind: ConfigKind) {
  const group = groupOf(program, kind);
  registerWrites(group, context, kind);
  group
    .command("ls")
    .description(`list the ${kind}s of the namespace and the deployments that use them`)
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const views = await connect(flags, context).configs.list(kind, flags.namespace);
      await show(context, flags, views, () => formatList(views));
    });
  group
    .command("history")
    .description(`list the retained versions of a ${kind}`)
    .argument("<name>", nameHelp)
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const versions = await connect(flags, context).configs.history(kind, targetOf(name, flags.namespace));
      await show(context, flags, versions, () => formatHistory(versions));
    });
  group
    .command("rm")
    .description(`remove an unused ${kind} and all its versions`)
    .argument("<name>", nameHelp)
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const key = targetOf(name, flags.namespace);
      await connect(flags, context).configs.remove(kind, key);
      await show(context, flags, key, () => `${kind} ${key.namespace}/${key.name}: removed\n`);
    });
  return group;
}

function groupOf(program: Program, kind: ConfigKind) {
  return program.command(kind);
}

function registerWrites(group: ReturnType<typeof groupOf>, context: CliContext, kind: ConfigKind): void {
  const finish = async (
    flags: Parameters<typeof show>[1] & { readonly wait?: true; readonly timeout: number },
    { client, key }: { readonly client: MusterClient; readonly key: DeploymentKey },
    response: ConfigWriteResponse,
  ): Promise<void> => {
    await show(context, flags, { ...key, ...response }, () => formatSetResult(kind, key, response));
    if (flags.json !== true)
      for (const name of await interruptedDeployments(client, key, response))
        await context.console.writeError(`note: ${name}: ${stopsFirstWarning}\n`);
    if (flags.wait !== true) return;
    const results = await waitWithProgress(context, flags.timeout, (wait) =>
      Promise.allSettled(
        response.users.map((user) => waitForConsumer(client, { key, user, version: response.version }, wait)),
      ),
    );
    const lines = results.flatMap((end) => (end.status === "fulfilled" ? end.value : []));
    if (flags.json !== true) await context.console.write(lines.join(""));
    const failures = results.flatMap((end): unknown[] => (end.status === "rejected" ? [end.reason] : []));
    if (failures.length > 0) throw failures.length === 1 ? failures[0] : new SeveralFailures(failures);
  };
  group
    .command("set")
    .description(`create a ${kind}, or add a new version of it`)
    .argument("<name>", nameHelp)
    .argument(
      "[file]",
      `file with the content (default: standard input${kind === "secret" ? ", or a prompt on a terminal" : ""})`,
    )
    .option(
      "--exact",
      kind === "secret"
        ? "keep the line breaks around a single line, and accept an empty or UTF-16 value"
        : "accept an empty or UTF-16 value",
    )
    .option(
      "--again",
      "create a version even if the content is unchanged, to retry it in deployments that rolled it back",
    )
    .option(...discardOption)
    .option("--wait", waitHelp)
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, file, options, command) => {
      const flags = command.optsWithGlobals();
      const key = targetOf(name, flags.namespace);
      const content = await readContent(context.console, {
        kind,
        name,
        file,
        isExact: options.exact === true,
      });
      const client = connect(flags, context);
      await finish(
        flags,
        { client, key },
        await client.configs.set(kind, key, content, options.again === true, options),
      );
    });
  group
    .command("undo")
    .description("create a new version with the content of an earlier version")
    .argument("<name>", nameHelp)
    .option(
      "--to <version>",
      "a version from the history (default: the running version if the newest failed, otherwise the last one with different content)",
      flag(parseCount),
    )
    .option(...discardOption)
    .option("--wait", waitHelp)
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = targetOf(name, flags.namespace);
      const client = connect(flags, context);
      await finish(flags, { client, key }, await client.configs.undo(kind, key, options.to, options));
    });
}

/**
 * Parses `NAME` or `NAMESPACE/NAME`. The error does not quote the argument, because the user may have typed
 * `NAME=password`.
 */
function targetOf(text: string, namespace: string): DeploymentKey {
  const at = text.indexOf("/");
  const key = at < 0 ? { namespace, name: text } : { namespace: text.slice(0, at), name: text.slice(at + 1) };
  if (namePattern.test(key.namespace) && configNamePattern.test(key.name)) return key;
  throw usageFailure(
    `invalid config or secret name: expected ${configNameRule}`,
    `use ${nameHelp}; the content comes from a file or standard input`,
  );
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
  { namespace, name }: DeploymentKey,
  { version, changed, users }: ConfigWriteResponse,
): string {
  const lines = users.flatMap((user) => {
    const text = effectMessages[user.effect];
    return text === undefined ? [] : `${namespace}/${user.name}: ${text}\n`;
  });
  return `${kind} ${namespace}/${name}: ${changed ? "" : "unchanged, "}version ${version}\n${lines.join("")}`;
}

function formatList(views: readonly ConfigView[]): string {
  const usersOf = ({ users, version: newest, unknown = [] }: ConfigView): readonly string[] =>
    users
      .map(({ name, version, declined }) => {
        if (declined !== undefined)
          return `${name} (stays on version ${version}: version ${declined.version} ${formatReason(declined.cause)})`;
        return version === newest ? name : `${name} (has version ${version})`;
      })
      .concat(unknown.map((name) => `${name} (unknown: no leader responds)`));
  return formatTable(
    ["NAME", "VERSION", "SET", "USED BY"],
    views.map((view) => [view.name, `${view.version}`, ago(view), usersOf(view).join(", ")]),
  );
}

function formatHistory(versions: readonly ConfigVersion[]): string {
  return formatTable(
    ["VERSION", "SET", "BY", "NOTE"],
    versions.map((one) => [
      `${one.version}`,
      ago(one),
      one.by ?? "root",
      one.restores === undefined ? "" : `the content of version ${one.restores}`,
    ]),
  );
}

function ago({ setMs }: ConfigVersion): string {
  return `${formatAge(Date.now() - setMs)} ago`;
}
