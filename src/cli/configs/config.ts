/**
 * `muster secret` and `muster config`. Both have the same subcommands, except that only a config can be
 * printed.
 */
import { Argument } from "@commander-js/extra-typings";
import type { DeploymentKey } from "../../api/deployments.ts";
import {
  configNamePattern,
  configNameRule,
  type ConfigKind,
  type ConfigVersion,
  type ConfigView,
} from "../../model/storage/config.ts";
import { bytesOfContent } from "../../model/container/file-content.ts";
import { formatAge } from "../../format/duration.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { waitTimeoutMsDefault } from "../deployments/writes.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag, parseCount } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { appendValue } from "../deployments/apply/file-flags.ts";
import { impliedProject } from "../deployments/folder-project.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { finishWrite } from "./write-results.ts";
import { setEnvSecrets } from "./env-file-secrets.ts";
import { readContent } from "./read-content.ts";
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
      const { configs } = connect(flags, context);
      const views = await configs.list(kind, flags.namespace);
      await show(context, flags, views, () => formatList(views));
      // The list stays empty, because a script may read it to decide on a `set` in the same namespace.
      const project = views.length === 0 ? impliedProject(context, command, flags) : undefined;
      if (project !== undefined && (await configs.list(kind, project).catch(ignoreRefusal))?.length)
        await context.console.writeError(
          `note: the namespace ${flags.namespace} has no ${kind}s; muster ${kind} ls -n ${project} lists those of this directory's Compose project\n`,
        );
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
  const nameArgument = new Argument("[name]", nameHelp);
  if (kind === "config") nameArgument.argRequired();
  const set = group
    .command("set")
    .description(`create a ${kind}, or add a new version of it`)
    .addArgument(nameArgument)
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
    .option("--wait", waitHelp)
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault);
  if (kind === "secret")
    set.option(
      "--env-file <path>",
      "set a secret for each variable in this file or pipe (- for standard input), such as db-password for DB_PASSWORD; may be repeated",
      appendValue,
      [],
    );
  set.action(async (name, file, options, command) => {
    const flags = command.optsWithGlobals();
    const envFiles = [command.getOptionValue("envFile") ?? []].flat().map(String);
    if ((name === undefined) === (envFiles.length === 0))
      throw usageFailure("give either the name of a secret or --env-file", "add --help to see the usage");
    if (name === undefined) {
      const client = connect(flags, context);
      return setEnvSecrets(envFiles, { context, client, flags, kind });
    }
    const key = targetOf(name, flags.namespace);
    const content = await readContent(context.console, {
      kind,
      name,
      file,
      isExact: options.exact === true,
    });
    const client = connect(flags, context);
    const response = await client.configs.set(kind, key, content, options.again === true);
    await finishWrite({ context, client, flags, kind }, { ...key, ...response });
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
    .option("--wait", waitHelp)
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = targetOf(name, flags.namespace);
      const client = connect(flags, context);
      const response = await client.configs.undo(kind, key, options.to);
      await finishWrite({ context, client, flags, kind }, { ...key, ...response });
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
