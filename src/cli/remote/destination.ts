/**
 * Determines which machines a command is sent to. Flags take precedence over the environment, and the
 * environment over the current context.
 */
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { parseAnyHost, type AnyHost } from "./any-host.ts";
import { ContextsFile, localContext } from "./contexts-file.ts";

/** The flags that select the agent for a command. */
export interface AgentFlags {
  readonly socket?: string;
  readonly dataDir?: string;
  readonly host?: string;
  readonly context?: string;
}

export interface Destination {
  /** Empty for the local agent. */
  readonly hosts: readonly AnyHost[];
  /** The setting that selected the hosts, such as `--host` or `the current context prod`. */
  readonly source: string;
  /** The `--host` or `--context` flag as typed, including its value. */
  readonly typed?: string;
  readonly context?: string;
  /** Set if the hosts come from the current context, not from a flag or variable. */
  readonly isCurrent?: true;
}

/**
 * Returns the destination. Throws CommandFailure if two settings of equal precedence name different agents,
 * because a wrong guess could delete something.
 */
export function destinationOf(flags: AgentFlags, env: CliContext["env"]): Destination {
  const typed = destinationAtLevel(env, {
    near: [
      ["--socket", flags.socket],
      ["--data-dir", flags.dataDir],
    ],
    host: ["--host", flags.host],
    context: ["--context", flags.context],
  });
  if (flags.host !== undefined && flags.context !== undefined) throw conflictError("--host", "--context");
  const value = flags.host ?? flags.context;
  if (typed !== undefined)
    return value === undefined
      ? typed
      : { ...typed, typed: `${typed.source} ${value.includes("[") ? `'${value}'` : value}` };
  const variable = (name: string): Setting => [`$${name}`, env[name] || undefined];
  const inherited = destinationAtLevel(env, {
    near: [variable("MUSTER_SOCKET"), variable("MUSTER_DATA_DIR")],
    host: variable("MUSTER_HOST"),
    context: variable("MUSTER_CONTEXT"),
  });
  if (inherited !== undefined) return inherited;
  const file = new ContextsFile(env);
  const { current = localContext } = file;
  return { ...destinationOfContext(current, `the current context ${current}`, () => file), isCurrent: true };
}

type Setting = readonly [name: string, value: string | undefined];

interface PrecedenceLevel {
  readonly near: readonly Setting[];
  readonly host: Setting;
  readonly context: Setting;
}

function destinationAtLevel(env: CliContext["env"], rank: PrecedenceLevel): Destination | undefined {
  const [near] = rank.near.find(([, value]) => value !== undefined) ?? [];
  const [hostSource, url] = rank.host;
  const [contextSource, name] = rank.context;
  if (url !== undefined) {
    if (near !== undefined) throw conflictError(hostSource, near);
    const host = parseAnyHost(url);
    if (!host.ok) throw usageFailure(`${hostSource}: ${host.error}`);
    return { hosts: [host.value], source: hostSource };
  }
  if (name === undefined) return near === undefined ? undefined : { hosts: [], source: near };
  if (near !== undefined && name !== localContext) throw conflictError(contextSource, near);
  return destinationOfContext(name, contextSource, () => new ContextsFile(env));
}

function destinationOfContext(context: string, source: string, file: () => ContextsFile): Destination {
  if (context === localContext) return { hosts: [], source, context };
  const hosts = file().contexts.get(context);
  if (hosts !== undefined) return { hosts, source, context };
  throw usageFailure(
    `${source}: there is no context ${JSON.stringify(context)}`,
    "list the contexts with muster context ls, and select one with muster context use",
  );
}

function conflictError(one: string, other: string): Error {
  return usageFailure(
    `${one} and ${other} select different agents`,
    one.startsWith("$")
      ? "unset one of them, or override both with --host, --context or --socket"
      : "remove one of them; to use a socket on a remote machine, add its path to the host: ssh://ann@n1/PATH",
  );
}
