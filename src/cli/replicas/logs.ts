import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import { ProblemError, withNext } from "../../model/problems/problem.ts";
import type { Outcome } from "../../model/outcome.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { followLogsOfAll, readLogsOf, type SharedLogQuery } from "../../client/streams/logs-of-all.ts";
import { parseVersion } from "../../manifest/values/fields.ts";
import { allOf, allOption, nameUnlessAll } from "../deployments/all-flag.ts";
import type { CliContext } from "../terminal/console.ts";
import { SeveralFailures, usageFailure } from "../terminal/failure.ts";
import { flag, parseCount } from "../terminal/flags.ts";
import { connect, type AgentFlags, type Program } from "../root.ts";
import { parseSince } from "./since.ts";
import { BufferedOutput } from "../terminal/buffered-output.ts";
import { replicaTarget } from "../terminal/target.ts";

interface LogFlags extends AgentFlags {
  readonly namespace: string;
  readonly json?: true;
  readonly timestamps?: true;
  readonly follow?: true;
  readonly container?: string;
  readonly previous?: true;
  readonly ofVersion?: number;
  readonly run?: number;
}

export function registerLogs(program: Program, context: CliContext): void {
  program
    .command("logs")
    .argument("[name]", "[NAMESPACE/]NAME or [NAMESPACE/]NAME/REPLICA")
    .option(...allOption)
    .option("-c, --container <name>", "container of each replica (default: the first)")
    .option("-f, --follow", "keep streaming new lines")
    .option(
      "-p, --previous",
      "show the last lines of the most recent failed run, even if its replica no longer exists",
    )
    .option(
      "--of-version <number>",
      "with --previous: select this version, as numbered in the history",
      flag(parseVersion),
    )
    .option("--run <number>", "for a job: select this run (default: the newest)", flag(parseCount))
    .option(
      "--since <time>",
      "show only lines written since this time: a duration such as 10m, or 2026-01-31T12:00:00Z",
      flag(since),
    )
    .option("--tail <lines>", "show only this many of the most recent lines", flag(parseCount))
    .option("-t, --timestamps", "prefix each line with its timestamp")
    .action(async (nameArgument, options, command) => {
      const flags = command.optsWithGlobals();
      const name = nameUnlessAll(nameArgument, flags);
      if (options.ofVersion !== undefined && options.previous !== true)
        throw usageFailure("--of-version requires --previous", "add --previous");
      if (options.previous === true && (options.follow === true || name === undefined))
        throw usageFailure(
          "--previous shows a single finished run, so it cannot be used with --follow or --all",
          "remove --follow and --all",
        );
      if (options.run !== undefined && (options.previous === true || name === undefined))
        throw usageFailure(
          "--run selects one run of one job, so it cannot be used with --previous or --all",
          "remove --previous and --all",
        );
      const query = {
        signal: context.console.interrupted,
        ...omitUndefined({ tail: options.tail, sinceMs: options.since }),
      };
      if (name === undefined) await showAll(context, query, flags);
      else await showOne(context, name, { query, flags });
    });
}

async function showOne(
  context: CliContext,
  name: string,
  { query, flags }: { readonly query: SharedLogQuery; readonly flags: LogFlags },
): Promise<void> {
  const { key, replica } = replicaTarget(name, flags.namespace);
  const which: LogQuery = {
    ...query,
    follow: flags.follow === true,
    ...omitUndefined({ replica, container: flags.container }),
    ...(flags.previous === undefined ? {} : { previous: true }),
    ...omitUndefined({ version: flags.ofVersion, run: flags.run }),
  };
  const output = new BufferedOutput(context.console);
  try {
    for await (const line of connect(flags, context).logs(key, which))
      if (line.isNote === true && flags.json !== true) {
        await output.end();
        await context.console.writeError(`note: ${withoutControlChars(line.text)}\n`);
      } else
        await output.add(
          flags.json === true
            ? `${JSON.stringify(line)}\n`
            : textOf(line, flags, replica === undefined ? key : undefined),
        );
  } catch (error) {
    throw withTailHint(error, flags.namespace);
  }
  await output.end();
}

async function showAll(context: CliContext, query: SharedLogQuery, flags: LogFlags): Promise<void> {
  if (flags.container !== undefined)
    throw usageFailure("--container needs a deployment name", "specify a deployment instead of --all");
  const client = connect(flags, context);
  const output = new BufferedOutput(context.console);
  const report = ({ namespace, name }: DeploymentKey, line: ReplicaLogLine): Promise<void> =>
    output.add(
      flags.json === true
        ? `${JSON.stringify({ namespace, name, ...line })}\n`
        : textOf(line, flags, { namespace, name }),
    );
  if (flags.follow === true) {
    await followLogsOfAll(client, flags.namespace, { query, report });
    await output.end();
    return;
  }
  const failures = await readLogsOf(client, await allOf(client, flags.namespace), { query, report });
  await output.end();
  if (failures.length > 0) throw new SeveralFailures(failures);
}

/**
 * Formats a log line. If `deployment` is given, the line is prefixed with `NAME/REPLICA |`. Callers pass
 * `deployment` when lines of several replicas are mixed.
 */
function textOf(
  { atMs, replica, text }: ReplicaLogLine,
  { timestamps }: LogFlags,
  deployment: DeploymentKey | undefined,
): string {
  const time = timestamps === true ? `${new Date(atMs).toISOString()} ` : "";
  return `${time}${deployment === undefined ? "" : `${deployment.name}/${replica} | `}${text}\n`;
}

/** Adds a hint for users who typed `-n 20` for a line count, as in Docker. Here `-n` selects a namespace. */
function withTailHint(error: unknown, namespace: string): unknown {
  if (!(error instanceof ProblemError) || error.problem.code !== "not-found" || !/^\d+$/.test(namespace))
    return error;
  const next = `-n is the namespace here; --tail ${namespace} shows the last lines`;
  return new ProblemError(withNext(error.problem, next), { cause: error });
}

function since(text: string): Outcome<number, string> {
  return parseSince(text, Date.now());
}
