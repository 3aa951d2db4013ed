import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { formatLogOrigin } from "../../format/log-origin.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import { hasCode, ProblemError, withNext } from "../../model/problems/problem.ts";
import type { Outcome } from "../../model/outcome.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { followLogsOfAll, readLogsOf, type SharedLogQuery } from "../../client/streams/logs-of-all.ts";
import { parseVersion } from "../../manifest/values/fields.ts";
import { allOf, allOption, nameUnlessAll } from "../deployments/all-flag.ts";
import type { CliContext } from "../terminal/console.ts";
import { SeveralFailures, usageFailure } from "../terminal/failure.ts";
import { flag, parseCount } from "../terminal/flags.ts";
import { deployedFolderProject } from "../deployments/folder-project.ts";
import { linesUntil } from "./lines-until.ts";
import { connect, explicitNamespace, type AgentFlags, type Program } from "../root.ts";
import { parseSince } from "./since.ts";
import { BufferedOutput } from "../terminal/buffered-output.ts";
import { replicaTarget } from "../terminal/target.ts";

interface LogFlags extends AgentFlags {
  readonly namespace: string;
  readonly json?: true;
  readonly all?: true;
  readonly timestamps?: true;
  readonly follow?: true;
  readonly container?: string;
  readonly previous?: true;
  readonly ofVersion?: number;
  readonly run?: number;
  readonly since?: number;
  readonly until?: number;
  readonly tail?: number;
  /** More than one name was given. */
  readonly hasSeveral?: boolean;
}

export function registerLogs(program: Program, context: CliContext): void {
  program
    .command("logs")
    .argument("[name...]", "[NAMESPACE/]NAME or [NAMESPACE/]NAME/REPLICA")
    .option(...allOption)
    .option("-c, --container <name>", "container of each replica (default: the first)")
    .option("-f, --follow", "keep streaming new lines")
    .option(
      "-p, --previous",
      "show the last lines of the most recent failed run, even if its replica no longer exists",
    )
    .option(
      "--of-version <number>",
      "show only this version, as numbered in the history, even if it has been replaced",
      flag(parseVersion),
    )
    .option("--run <number>", "for a job: select this run (default: the newest)", flag(parseCount))
    .option(
      "--since <time>",
      "show the lines since this time, also of removed replicas: a duration such as 10m, or 2026-01-31T12:00:00Z",
      flag(since),
    )
    .option("--until <time>", "show the lines before this time, which is written as for --since", flag(since))
    .option("--tail <lines>", "show only this many of the most recent lines", flag(parseCount))
    .option("-t, --timestamps", "prefix each line with its timestamp")
    .action(async (names, options, command) => {
      const flags = command.optsWithGlobals();
      const name = nameUnlessAll(names[0], flags);
      if (options.until !== undefined && options.follow === true)
        throw usageFailure("--until cannot be used with --follow", "remove one of them");
      if ((options.until ?? Infinity) < (options.since ?? 0))
        throw usageFailure("--until is earlier than --since", "swap the two times");
      if (names.length > 1 && (options.ofVersion ?? options.run) !== undefined)
        throw usageFailure("--of-version and --run apply to one deployment", "give one name");
      if (options.ofVersion !== undefined && (options.run !== undefined || name === undefined))
        throw usageFailure(
          "--of-version selects a version of one deployment, so it cannot be used with --run or --all",
          "remove --run and --all",
        );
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
        // The agent knows no end time, so `linesUntil` applies the tail.
        ...omitUndefined(
          options.until === undefined
            ? { tail: options.tail, sinceMs: options.since }
            : { sinceMs: options.since ?? 0 },
        ),
      };
      const showIn = (namespace: string): Promise<void> =>
        name === undefined
          ? showAll(context, query, { ...flags, namespace })
          : showEach(context, names, { query, flags: { ...flags, namespace, hasSeveral: names.length > 1 } });
      const hasNamespace = names.some((one) => one.replace(/\/\d+$/, "").includes("/"));
      if (hasNamespace || flags.json === true || explicitNamespace(command, flags, context) !== undefined)
        return showIn(flags.namespace);
      await showOrFallBack(context, names, flags, showIn);
    });
}

/** Uses the Compose project of the working directory if the default namespace has nothing to show. */
async function showOrFallBack(
  context: CliContext,
  names: readonly string[],
  flags: LogFlags,
  showIn: (namespace: string) => Promise<void>,
): Promise<void> {
  const client = connect(flags, context);
  const project = await deployedFolderProject(context, client, flags.namespace);
  const isNamed = ({ name }: DeploymentKey): boolean =>
    names.length === 0 || names.some((one) => replicaTarget(one, flags.namespace).key.name === name);
  if (project?.listed.some(isNamed) !== true || (await client.deployments(flags.namespace)).some(isNamed))
    return showIn(flags.namespace);
  // The default namespace may still have the logs of a deleted deployment.
  if (flags.since !== undefined && flags.follow !== true && names.length <= 1)
    try {
      return await showIn(flags.namespace);
    } catch (error) {
      if (!hasCode(error, "not-found")) throw error;
    }
  await context.console.writeError(project.note);
  await showIn(project.namespace);
}

/** Shows one deployment after the other, or follows all of them until one fails. */
async function showEach(
  context: CliContext,
  names: readonly string[],
  { query, flags }: { readonly query: SharedLogQuery; readonly flags: LogFlags },
): Promise<void> {
  const ended = new AbortController();
  const shared = { query: { ...query, signal: AbortSignal.any([query.signal, ended.signal]) }, flags };
  const distinct = [...new Set(names)];
  try {
    if (flags.follow === true) await Promise.all(distinct.map((name) => showOne(context, name, shared)));
    else for (const name of distinct) await showOne(context, name, shared);
  } finally {
    ended.abort();
  }
}

async function showOne(
  context: CliContext,
  name: string,
  { query, flags }: { readonly query: SharedLogQuery; readonly flags: LogFlags },
): Promise<void> {
  const { key, replica } = replicaTarget(name, flags.namespace);
  const history =
    (query.sinceMs ?? flags.ofVersion) !== undefined && (flags.previous ?? flags.run) === undefined;
  const which: LogQuery = {
    ...query,
    follow: flags.follow === true,
    ...omitUndefined({ replica, container: flags.container }),
    ...(history && { history }),
    ...(flags.previous === undefined ? {} : { previous: true }),
    ...omitUndefined({ version: flags.ofVersion, run: flags.run }),
  };
  const lines = connect(flags, context).logs(key, which);
  try {
    await print(context, flags, lines, () => (replica === undefined || flags.hasSeveral ? key : undefined));
  } catch (error) {
    throw withHint(error, name, flags);
  }
}

/**
 * Prints lines to stdout and notes to stderr, and returns their number. Lines without a prefix get a note when
 * their version changes.
 */
async function print(
  { console }: CliContext,
  flags: LogFlags,
  lines: AsyncIterable<ReplicaLogLine>,
  prefixOf: (line: ReplicaLogLine) => DeploymentKey | undefined,
): Promise<number> {
  const output = new BufferedOutput(console);
  const note = async (text: string): Promise<void> => {
    await output.end();
    await console.writeError(`note: ${withoutControlChars(text)}\n`);
  };
  let [origin, count] = ["", 0];
  try {
    for await (const line of flags.until === undefined ? lines : linesUntil(lines, flags.until, flags.tail)) {
      count += 1;
      const key = prefixOf(line);
      if (flags.json === true)
        await output.add(`${JSON.stringify({ ...((flags.all ?? flags.hasSeveral) && key), ...line })}\n`);
      else if (line.isNote === true)
        await note(`${flags.all && line.name ? `${line.name}: ` : ""}${line.text}`);
      else {
        if (key === undefined && origin !== formatLogOrigin(line)) {
          origin = formatLogOrigin(line);
          await note(`the next lines are from ${origin || "an unknown version"}`);
        }
        await output.add(textOf(line, flags, key));
      }
    }
  } finally {
    await output.end();
  }
  return count;
}

async function showAll(context: CliContext, query: SharedLogQuery, flags: LogFlags): Promise<void> {
  if (flags.container !== undefined)
    throw usageFailure("--container needs a deployment name", "specify a deployment instead of --all");
  const client = connect(flags, context);
  if (query.sinceMs !== undefined)
    try {
      const lines = client.namespaceLogs(flags.namespace, { ...query, follow: flags.follow === true });
      const count = await print(context, flags, lines, ({ name = "" }) => ({
        namespace: flags.namespace,
        name,
      }));
      // A mistyped namespace must not look like a quiet one.
      if (count === 0 && flags.follow !== true) await allOf(client, flags.namespace);
      return;
    } catch (error) {
      // A program with `api: self` may not read its namespace, but can list and read its own deployment.
      if (!(error instanceof ProblemError) || error.problem.code !== "forbidden") throw error;
    }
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
 * Formats a log line. If `deployment` is given, the line is prefixed with `NAME/REPLICA [VERSION] |`. Callers pass
 * `deployment` when lines of several replicas are mixed.
 */
function textOf(
  line: ReplicaLogLine,
  { timestamps }: LogFlags,
  deployment: DeploymentKey | undefined,
): string {
  const { atMs, replica, text } = line;
  const origin = ` ${formatLogOrigin(line)}`.trimEnd();
  const time = timestamps === true ? `${new Date(atMs).toISOString()} ` : "";
  return `${time}${deployment === undefined ? "" : `${deployment.name}/${replica}${origin} | `}${text}\n`;
}

/** Points to the logs of removed replicas, or to `--tail` for users who typed `-n 20` as in Docker. */
function withHint(error: unknown, name: string, { namespace, ofVersion }: LogFlags): unknown {
  if (!(error instanceof ProblemError) || error.problem.code !== "not-found") return error;
  const hinted = (next: string) => new ProblemError({ ...error.problem, next }, { cause: error });
  if (/^\d+$/.test(namespace))
    return new ProblemError(
      withNext(error.problem, `-n is the namespace here; --tail ${namespace} shows the last lines`),
      { cause: error },
    );
  const command = `muster logs ${deploymentName(replicaTarget(name, namespace).key)}`;
  const kind = error.problem.helps?.[0]?.kind;
  if (kind === "read-logs" && ofVersion !== undefined)
    return hinted(`${command} --of-version ${ofVersion} shows all logs of that version`);
  if (kind === "read-logs" || kind === "inspect" || kind === "list-versions")
    return hinted(`${error.problem.next}; ${command} --since 1h includes removed replicas`);
  return error;
}

function since(text: string): Outcome<number, string> {
  return parseSince(text, Date.now());
}
