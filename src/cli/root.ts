/** The root command, with the global options and without subcommands. */
import { Command, Help } from "@commander-js/extra-typings";
import type { Option } from "commander";
import { join, resolve } from "node:path";
import { formatDuration } from "../format/duration.ts";
import { namespaceDefault } from "../model/deployment/declaration.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import { MusterClient } from "../client/muster-client.ts";
import { socketForUser } from "../client/connection/user-socket.ts";
import { withEscapes } from "../manifest/yaml/decoding.ts";
import { withoutControlChars } from "../model/sanitize.ts";
import type { AgentFlags } from "./remote/destination.ts";
import type { CliContext } from "./terminal/console.ts";
import { usageFailure } from "./terminal/failure.ts";
import { flag } from "./terminal/flags.ts";
import { parseNameArgument, parseSelectorArgument } from "./terminal/target.ts";
import { commit, version } from "./version.ts";
import type { groups } from "./usage/groups.ts";
import { isPattern } from "../model/permissions/namespace-pattern.ts";
import { sudoHeader } from "../model/permissions/caller.ts";
import { oneSocket } from "../client/connection/connector.ts";

export type Program = ReturnType<typeof createRoot>;

export type { AgentFlags };

/** Creates the root command. Environment variables provide the defaults of the global options. */
export function createRoot(env: CliContext["env"]) {
  return new Command("muster")
    .description("Muster runs containers on a fleet of machines, without a control plane.")
    .version(`${version} (${commit})`, "-V, --version", "print the version")
    .option("--json", "print JSON instead of text")
    .option(
      "--socket <path>",
      "the agent's socket (default: $MUSTER_SOCKET, or muster.sock in the data directory)",
    )
    .option(
      "--data-dir <dir>",
      `the agent's data directory ($MUSTER_DATA_DIR) (default: ${inheritedDirectory(env)})`,
      flag(parseDirectory),
    )
    .option(
      "--host <url>",
      "connect to a remote agent: ssh://[USER@]MACHINE[:PORT], or https://NAME with $MUSTER_TOKEN ($MUSTER_HOST)",
    )
    .option("--context <name>", "connect to the first reachable machine of this context ($MUSTER_CONTEXT)")
    .option(
      "-n, --namespace <name>",
      "the namespace of the deployment ($MUSTER_NAMESPACE)",
      flag(parseSelectorArgument),
      namespaceOf(env),
    )
    .option(
      "--lost-are-off",
      "first confirm that the lost machines are powered off, so that the rest accept changes; if one still runs, exclusive deployments and jobs can run twice, and writes can be lost",
    )
    .hook("preAction", (root, { parent }) => {
      const { namespace } = root.opts();
      if (isPattern(namespace) && parent?.name() !== "access")
        throw usageFailure(
          `-n ${namespace} is a pattern, and only muster access accepts a pattern in -n`,
          "name one namespace; muster namespace ls lists them",
        );
    })
    .configureHelp({
      showGlobalOptions: true,
      optionDescription: formatOptionHelp,
      minWidthToWrap: 24,
      subcommandTerm: (command) => withoutAlias(new Help().subcommandTerm(command)),
      commandUsage: (command) => withoutAlias(new Help().commandUsage(command)),
    });
}

/** Removes the alias from Commander's `name|alias`. Aliases exist for compatibility, so the help does not show them. */
function withoutAlias(usage: string): string {
  return usage.replace(/^([a-z -]+)\|[a-z-]+/, "$1");
}

/** Returns an absolute path, because the agent's monitor processes have their own working directories. */
function parseDirectory(text: string): Outcome<string, string> {
  return text === "" ? refused("is empty") : ok(resolve(text));
}

function namespaceOf(env: CliContext["env"]): string {
  const given = env["MUSTER_NAMESPACE"] || namespaceDefault;
  const name = parseNameArgument(given);
  if (name.ok) return name.value;
  throw usageFailure(`$MUSTER_NAMESPACE: ${JSON.stringify(given)} ${name.error}`);
}

/** Returns the namespace of `-n`, the environment or the caller's grant; undefined when none of them names one. */
export function explicitNamespace(
  command: { getOptionValueSourceWithGlobals(option: "namespace"): string | undefined },
  { namespace }: { readonly namespace: string },
  { env }: CliContext,
): string | undefined {
  const source = command.getOptionValueSourceWithGlobals("namespace");
  return source === "cli" || source === "config" || (env["MUSTER_NAMESPACE"] ?? "") !== ""
    ? namespace
    : undefined;
}

/** Returns the help text of an option, with its choices and its default as the user would type them. */
function formatOptionHelp(option: Option): string {
  const { description, flags, defaultValue, defaultValueDescription, argChoices } = option;
  const typed = (): string =>
    defaultValueDescription ??
    (flags.endsWith("<duration>") ? formatDuration(Number(defaultValue)) : String(defaultValue));
  const notes = [
    ...(argChoices === undefined ? [] : [`one of ${argChoices.join(", ")}`]),
    ...(defaultValue === undefined || typeof defaultValue === "boolean" || isNothing(defaultValue)
      ? []
      : [`default: ${typed()}`]),
  ];
  return notes.length === 0 ? description : `${description} (${notes.join("; ")})`;
}

function isNothing(value: unknown): boolean {
  return value === 0 || (Array.isArray(value) && value.length === 0);
}

export function dataDirectoryOf({ dataDir }: AgentFlags, { env }: CliContext): string {
  return dataDir ?? inheritedDirectory(env);
}

function inheritedDirectory(env: CliContext["env"]): string {
  return resolve(env["MUSTER_DATA_DIR"] || "/var/lib/muster");
}

/**
 * Returns the agent's socket path. Flags take precedence over environment variables, which may refer to
 * another agent.
 */
export function socketOf(flags: AgentFlags, context: CliContext): string {
  const inherited = flags.dataDir === undefined ? context.env["MUSTER_SOCKET"] || undefined : undefined;
  return flags.socket ?? inherited ?? join(dataDirectoryOf(flags, context), "muster.sock");
}

/**
 * Like `socketOf`, but returns the per-user socket for a non-root user if no flag or variable selects an
 * agent.
 */
export function callersSocket(flags: AgentFlags, context: CliContext): string {
  const { env } = context;
  const isNamed = Boolean(flags.socket ?? flags.dataDir ?? (env["MUSTER_SOCKET"] || env["MUSTER_DATA_DIR"]));
  const usual = socketOf(flags, context);
  return isNamed ? usual : socketForUser(usual, env);
}

export function connect(flags: AgentFlags, context: CliContext): MusterClient {
  const sudoUser = context.env["SUDO_USER"];
  const local = () =>
    oneSocket(callersSocket(flags, context), sudoUser ? { [sudoHeader]: encodeURI(sudoUser) } : {});
  const client = context.remote?.client ?? new MusterClient(local(), context.console.interrupted);
  client.onStale = context.onStale;
  return client;
}

/** Prints the value as JSON with `--json`, and otherwise as the text that `format` returns. */
export async function show<T>(
  context: CliContext,
  flags: { readonly json?: true },
  value: T,
  format: (value: T) => string,
): Promise<void> {
  const aimed = context.aim?.output ?? String;
  await context.console.write(
    flags.json === true
      ? `${withEscapes(JSON.stringify(value, undefined, 2))}\n`
      : withoutControlChars(aimed(format(value))),
  );
}

export interface CommandEntry {
  readonly name: string;
  readonly group: (typeof groups)[keyof typeof groups];
  readonly description: string;
  readonly register: (program: Program, context: CliContext) => void;
}
