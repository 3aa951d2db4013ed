import { findCause } from "../../../model/causes/parse.ts";
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { Outcome } from "../../../model/outcome.ts";
import { hasCode } from "../../../model/problems/problem.ts";
import type { Incident } from "../../../format/timeline/incident.ts";
import { problemsOf } from "../../../model/problems/diagnosis.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { problemFacts } from "../../../format/deployment-status.ts";
import { withEscapes } from "../../../manifest/yaml/decoding.ts";
import { controlCharPattern, withoutControlChars } from "../../../model/sanitize.ts";
import { withPlaceholders } from "../../../model/deployment/listed-deployment.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatAge } from "../../../format/duration.ts";
import { EventsOfAll, type FleetEvent } from "../../../client/streams/events-of-all.ts";
import { followEventsOfOne } from "../../../client/streams/events-of-one.ts";
import { eventsOneByOne } from "../../../client/streams/events-one-by-one.ts";
import type { NodeEvent } from "../../../client/streams/node-events.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { flag, parseCount } from "../../terminal/flags.ts";
import { formatIncident, timelineOf } from "./timeline.ts";
import { nodeNames, type NodeNames } from "./node-names.ts";
import { connect, type Program } from "../../root.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { formatCause, formatKind, formatReason } from "../../../format/event-cause.ts";
import { listedNamespace } from "../folder-project.ts";
import { verifyEvents } from "../verify/verify-events.ts";
import { parseCheckpoint } from "../../../model/history/chain.ts";
import type { Resuming } from "../../../client/connection/failover.ts";
import { isHolderName, wordedFor, formatName } from "../../../format/volume-names.ts";
import { onDeploymentOrVolume } from "../../volumes/volume-target.ts";

export function registerEvents(program: Program, context: CliContext): void {
  program
    .command("events")
    .argument(
      "[name]",
      "NAME or NAMESPACE/NAME (default: all deployments of the namespace, and the machines)",
    )
    .option("-A, --all-namespaces", "show the events of all namespaces (without a name)")
    .option("-f, --follow", "keep printing new events")
    .option("--since <index>", "show only events from this log index onward", flag(parseIndex), 0)
    .option("--nodes", "with --json and without a name: include machine events, as the text output does")
    .option(
      "--timeline",
      "group related events into incidents, each with a headline and the time of each step",
    )
    .option("--story", "same as --timeline")
    .option("--verify", "check the history's hash chain on every voter, and print the newest number and hash")
    .option(
      "--against <number:hash>",
      "with --verify: also check a number and hash that you have kept",
      flag(parseCheckpoint),
    )
    .option("--file <path>", "with --verify: check exported events without a fleet (- for standard input)")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const { verify, against, file, since, ...listing } = options;
      if (verify === true && (since > 0 || Object.keys(listing).length > 0))
        throw usageFailure(
          "--verify checks a whole history, and cannot be used with -A, --follow, --since, --nodes or --timeline",
        );
      if (verify === true) return verifyEvents(context, name, flags);
      if ((against ?? file) !== undefined) throw usageFailure("--against and --file require --verify");
      if (name !== undefined && options.nodes === true)
        throw usageFailure("--nodes cannot be used with a deployment name", "omit the name");
      if (name === undefined && options.since > 0)
        throw usageFailure(
          "--since requires a deployment name, because its value is an index in one deployment's event log",
        );
      const isTimeline = options.timeline === true || options.story === true;
      if (isTimeline && (options.follow === true || options.nodes === true))
        throw usageFailure(
          `${options.timeline === true ? "--timeline" : "--story"} cannot be used with ${options.follow === true ? "--follow" : "--nodes"}: a timeline shows past events of deployments`,
          "omit one of the flags; muster ui shows incidents live",
        );
      const eventsOptions = {
        timeline: isTimeline ? [] : undefined,
        client: connect(flags, context),
        isJson: flags.json === true,
        follow: options.follow === true,
      };
      if (name !== undefined)
        return onDeploymentOrVolume(eventsOptions.client, deploymentTarget(name, flags.namespace), (key) =>
          showOne(context, key, {
            ...eventsOptions,
            sinceIndex: options.since,
          }),
        );
      const namespace =
        options.allNamespaces === true ? undefined : await listedNamespace(context, command, flags);
      await showAll(context, { ...eventsOptions, namespace, wantsNodes: options.nodes === true }).catch(
        (error: unknown) => {
          if (!context.console.interrupted.aborted) throw error;
        },
      );
    });
}

interface EventsOptions {
  readonly client: MusterClient;
  readonly isJson: boolean;
  readonly follow: boolean;
  /** With `--timeline`, collects the events so that they can be grouped at the end. */
  readonly timeline: HistoryEvent[] | undefined;
}

async function showOne(
  context: CliContext,
  key: DeploymentKey,
  { client, isJson, follow, timeline, sinceIndex }: EventsOptions & { readonly sinceIndex: number },
): Promise<void> {
  const { console } = context;
  const names = isJson && timeline === undefined ? String : await nodeNames(client, key);
  const events = follow
    ? followEventsOfOne(client, key, { sinceIndex, ...retryPolicy(console) })
    : client.events(key, { follow, sinceIndex, signal: console.interrupted });
  for await (const event of events)
    if (timeline === undefined)
      await console.write(isJson ? jsonLine(event) : formatEvent(event, names, false));
    else timeline.push(event);
  for (const incident of timelineOf(timeline ?? [], names))
    await console.write(isJson ? jsonLine(incident) : formatIncident(incident, false));
  if (!follow && !isJson) await printProblems(context, client, key);
}

async function showAll(
  { console }: CliContext,
  eventsOptions: EventsOptions & { readonly namespace: string | undefined; readonly wantsNodes: boolean },
): Promise<void> {
  const { client, isJson, follow, timeline, namespace, wantsNodes } = eventsOptions;
  const all = new EventsOfAll(client);
  let names: NodeNames = all.nodeName;
  const printEvent = async (event: HistoryEvent): Promise<void> => {
    if (timeline === undefined)
      await console.write(isJson ? jsonLine(event) : formatEvent(event, names, true));
    else timeline.push(event);
  };
  try {
    for await (const one of all.read({ namespace, follow, ...retryPolicy(console) })) {
      if (one.kind === "event") await printEvent(one.event);
      else if (one.kind !== "node") await console.writeError(withoutControlChars(`${formatGap(one)}\n`));
      else if (timeline !== undefined) continue;
      else if (!isJson) await console.write(formatNodeEvent(one.event));
      // Scripts that read the JSON expect every line to be a deployment event, so node events are printed
      // only with `--nodes`.
      else if (wantsNodes) await console.write(jsonLine(one.event));
    }
  } catch (error) {
    // If the agent rejects the watch because too many watches are open, fall back to querying each
    // deployment. Without `--follow`, nothing has been printed at this point, so no event is printed twice.
    const isFull = !follow && hasCode(error, "too-many-requests");
    if (!isFull) throw error;
    if (wantsNodes) await console.writeError("machine events are omitted: the agent has too many watchers\n");
    names = isJson && timeline === undefined ? String : await nodeNames(client);
    for (const event of await eventsOneByOne(client, namespace, console.interrupted)) await printEvent(event);
  }
  for (const incident of timelineOf(timeline ?? [], names))
    await console.write(isJson ? jsonLine(incident) : formatIncident(incident, true));
}

/**
 * How long `--follow` retries a lost connection. The timeout outlasts an agent restart or upgrade, but does
 * not block a script forever when the fleet is down.
 */
const reconnectTimeoutMs = 60_000;

/**
 * Returns the reconnect policy of `--follow`. A broken connection is retried only if the agent has responded
 * before. If the first connection fails, the command fails immediately, like every other command.
 */
function retryPolicy(console: CliContext["console"]): Resuming {
  let hasConnected = false;
  let brokenAt: number | undefined;
  const printNote = (text: string): void =>
    void console.writeError(withoutControlChars(`${text}\n`)).catch(() => {});
  return {
    signal: console.interrupted,
    onReceived() {
      if (brokenAt !== undefined) printNote("reconnected");
      [hasConnected, brokenAt] = [true, undefined];
    },
    onBreak(failure) {
      if (!hasConnected || performance.now() - (brokenAt ?? Infinity) > reconnectTimeoutMs) throw failure;
      if (brokenAt === undefined)
        printNote(`${failure.problem.message}; trying again for ${formatAge(reconnectTimeoutMs)}`);
      brokenAt ??= performance.now();
    },
  };
}

function formatGap(gap: Extract<FleetEvent, { readonly kind: "missed" | "unsure" }>): string {
  if (gap.kind === "missed")
    return `some events of ${formatName(gap.deployment)} were missed, because they are older than its retained history`;
  const [first, ...others] = gap.deployments.map(formatName);
  const who = others.length === 0 ? first : `${first} and ${others.length} more`;
  return `no leader responds for ${who}: those events are printed when a leader is available`;
}

function jsonLine(event: HistoryEvent | NodeEvent | Incident): string {
  return `${withEscapes(JSON.stringify(event))}\n`;
}

/**
 * Prints the deployment's current problems after its events, because the events do not show which past
 * problems still exist.
 */
async function printProblems(
  { console }: CliContext,
  client: MusterClient,
  key: DeploymentKey,
): Promise<void> {
  // The deployment may have been deleted in the meantime. Its history is already printed, so that is not an
  // error.
  const view = await client.find(key).then(withPlaceholders, () => undefined);
  if (view === undefined) return;
  const problems = problemsOf(view, { nowMs: Date.now() })
    .filter(({ needs }) => needs !== "time")
    // Do not suggest the command that the user has just run.
    .map((problem) => ({ ...problem, helps: problem.helps.filter(({ kind }) => kind !== "read-events") }));
  for (const [name, text] of problemFacts(view, problems))
    await console.writeError(`${name}: ${text.replace(controlCharPattern, " ")}\n`);
}

/** Parses a Raft log index, either as `EPOCH.INDEX` (as `muster events` prints it) or as `INDEX`. */
function parseIndex(text: string): Outcome<number, string> {
  const index = parseCount(text.replace(/^\d+\./, ""));
  const error = "is not a log index such as 12 or 1.12; muster audit --since lists changes by time";
  return index.ok ? index : { ok: false, error };
}

function formatEvent(event: HistoryEvent, names: NodeNames, isNamed: boolean): string {
  const about = [
    event.replica === undefined || isHolderName(event.deployment) ? "" : `replica ${event.replica}`,
    event.node === undefined ? "" : `on ${names(event.node)}`,
  ].filter((part) => part !== "");
  const actor = event.actor === "user" ? (event.by ?? "user") : names(event.actor);
  // The event-kind column already says "recovered".
  const recovery = findCause(event.cause, "recovered")?.fields;
  const cause =
    recovery === undefined
      ? formatCause(event)
      : `after quorum loss: ${formatReason(recovery.losses)}; ${formatReason(recovery.source)}`;
  const columns = [
    new Date(event.atMs).toISOString(),
    ...(isNamed ? [formatName(event.deployment).padEnd(16)] : []),
    `${event.epoch}.${event.index}`.padEnd(6),
    formatKind(event).padEnd(13),
    actor.padEnd(8),
    [about.join(" "), wordedFor(event.deployment, cause)].filter((part) => part !== "").join(": "),
  ];
  return lineOf(columns);
}

/**
 * Formats a node event in the columns of deployment events. The log index and actor columns are `-`, because
 * a node event has neither.
 */
function formatNodeEvent({ atMs, nodeName, kind, cause }: NodeEvent): string {
  return lineOf([
    new Date(atMs).toISOString(),
    nodeName.padEnd(16),
    "-".padEnd(6),
    kind.padEnd(13),
    "-".padEnd(8),
    cause,
  ]);
}

function lineOf(columns: readonly string[]): string {
  return `${columns.join("  ").trimEnd().replace(controlCharPattern, " ")}\n`;
}
