/**
 * `muster volume move`, and the data moves of `muster node drain --move-data`. A move copies a volume in
 * several passes while its replicas run, and stops them only for the last pass.
 */
import { joined } from "../../format/counting.ts";
import { formatElapsed, formatPassTime } from "../../format/duration.ts";
import type { MoveRequest, MoveView } from "../../model/storage/volume-move.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { sharedVolumesOf } from "../../model/deployment/template.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import type { DeploymentView } from "../../model/views.ts";
import { CommandFailure } from "../../client/failures.ts";
import { moveData, MoveAborted, type Moved } from "../../client/waiting/volume-move.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { connect, show } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { isSameName } from "../../model/fleet/member.ts";
import { isKnown, unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { readAll } from "../../client/queries/known-views.ts";
import { formatSize } from "../images/image-format.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import type { VolumeCommand } from "./volume-command.ts";
import { candidatesOf, holderKey, keyOf, refuseOtherKinds, resolveName } from "./volume-target.ts";
import { formatSubject } from "../../format/volume-names.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { standsFor } from "../../model/storage/volumes.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { waitOptions } from "../deployments/wait-with-progress.ts";

export interface MoveOptions {
  readonly to?: string;
  readonly within?: number;
  readonly timeout: number;
}

export const withinHelp =
  "abort without stopping the replicas if the latest incremental copy took longer than this";
const readyTimeoutMs = 5 * 60_000;

export function parseWithin(text: string): Outcome<number, string> {
  const duration = parseDuration(text);
  return duration.ok && duration.value === 0 ? refused("must be greater than zero") : duration;
}

export function parseMachine(text: string): Outcome<string, string> {
  return text === "" ? refused("must be a machine name") : ok(text);
}

export function registerMove(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("move")
    .description(
      "move volume data to another machine; replicas keep running during the copy, and stop only while the last changes are copied; a replicated volume moves by making the target its secondary, and swapping the roles",
    )
    .argument("<name>", "a deployment, DEPLOYMENT/REPLICA, DEPLOYMENT/VOLUME, or a shared volume")
    .option(
      "--to <node>",
      "target machine (default: the secondary, or any machine that fits)",
      flag(parseMachine),
    )
    .option("--from <node>", "move only the data on this machine", flag(parseMachine))
    .option("--shared", "treat the name as a shared volume, even if a deployment has the same name")
    .option("--within <duration>", withinHelp, flag(parseWithin))
    .option(
      "--timeout <duration>",
      "how long to wait for the replicas to run again",
      flag(parseDuration),
      readyTimeoutMs,
    )
    .action(async (text, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const { data, view } = await moveTarget(client, text, flags.namespace, options.shared === true);
      const { replica } = data;
      const mover = new Mover(client, context, options);
      if (view === undefined) {
        if (replica !== undefined || options.from !== undefined)
          throw usageFailure(
            "a shared volume cannot be moved for one replica or with --from: it is on one machine, and moves together with all replicas that mount it",
            "specify only the volume name, without a replica or --from",
          );
        await mover.move(data);
      } else
        await mover.reportCompletedOnFailure(
          mover.moveReplicas(view, selectReplicas(view, isHolder(view) ? undefined : replica, options)),
        );
      const nothing = `${formatSubject(view ?? keyOf(data))}: the data is already on ${options.to}\n`;
      await show(
        context,
        flags,
        { moves: mover.moved },
        ({ moves }) => moves.map(formatMoved).join("") || nothing,
      );
    });
}

/** Returns the data with the deployment that records its nodes. A plain shared volume has no such deployment. */
async function moveTarget(
  client: MusterClient,
  text: string,
  namespace: string,
  isShared: boolean,
): Promise<{ readonly data: DataRef; readonly view?: DeploymentView }> {
  const candidates = await candidatesOf(client, text, namespace);
  const shared = candidates.find(({ data }) => data.name === undefined);
  if (isShared && shared === undefined)
    throw usageFailure(
      `${text} is not the name of a shared volume`,
      "omit --shared, or name only the volume",
    );
  const named = await resolveName(client, isShared && shared ? [shared] : candidates);
  refuseOtherKinds(named, "it cannot move");
  const { data, deployment } = named;
  if (data.name === undefined && deployment === undefined) return { data };
  const view = await client.inspect(keyOf(data));
  // Volumes with a common user move together, so any of them will do.
  const [volume] = standsFor(view.spec);
  return {
    data,
    view: volume === undefined ? view : await client.inspect(holderKey(view.namespace, volume)),
  };
}

type DataLocation = NonNullable<DeploymentView["homes"]>[number];

/**
 * Selects the replicas whose data should move. If no node has data for the requested replicas, returns one
 * entry anyway, so that the user gets the agent's error message.
 */
function selectReplicas(
  view: DeploymentView,
  replica: number | undefined,
  { from, to }: { readonly from?: string; readonly to?: string },
): readonly { readonly replica?: number }[] {
  const isAt = ({ node, nodeName }: DataLocation, wanted: string): boolean =>
    isSameName(nodeName, wanted) || (wanted.length >= 4 && node.startsWith(wanted));
  const all = (view.homes ?? []).filter((home) => home.replica === (replica ?? home.replica));
  if (all.length === 0) return [replica === undefined ? {} : { replica }];
  const where = `${deploymentName(view)} has data on ${joined(all.map(({ nodeName }) => nodeName))}`;
  const homes = all.filter((home) => from === undefined || isAt(home, from));
  if (homes.length === 0)
    throw new ProblemError({ code: "not-found", message: `nothing to move from ${from}: ${where} only` });
  if (to === undefined && new Set(homes.map(({ node }) => node)).size > 1)
    throw usageFailure(
      where,
      `choose the data to move with --from NODE or ${view.name}/REPLICA, or move all of it with --to NODE`,
    );
  return homes.filter((home) => to === undefined || !isAt(home, to));
}

/** Runs moves one at a time and reports their progress on standard error. */
export class Mover {
  readonly moved: Moved[] = [];
  readonly #client: MusterClient;
  readonly #context: CliContext;
  readonly #options: MoveOptions;

  constructor(client: MusterClient, context: CliContext, options: MoveOptions) {
    this.#client = client;
    this.#context = context;
    this.#options = options;
  }

  /**
   * Moves all volumes off a machine, except old copies and the private volumes of deleted deployments. A
   * failed move does not block the others: the command fails at the end and lists all data that remains.
   */
  async moveAllOf({ node, name: nodeName }: { readonly node: string; readonly name: string }): Promise<void> {
    const remainingData: { readonly message: string; readonly next?: string }[] = [];
    const tried = new Set<string>();
    const attempt = (work: Promise<void>): Promise<void> =>
      work.catch((error: unknown) => {
        if (
          error instanceof MoveAborted ||
          (error instanceof ProblemError && affectsOnlyOneMove(error.problem))
        )
          remainingData.push(error.problem);
        // Ignore not-found: the deployment was deleted in the meantime, or its data on this machine was
        // abandoned with `muster volume forget`.
        else if (!(error instanceof ProblemError) || error.problem.code !== "not-found") throw error;
      });
    const listed = await readAll(() => this.#client.deployments(undefined));
    for (const view of listed.filter(isKnown)) {
      const homes = view.homes?.filter((home) => home.node === node) ?? [];
      if (view.status !== "active" || isEverywhere(view.spec.place) || homes.length === 0) continue;
      // The drain itself moves a running replica with replicated volumes.
      if (usesCopies(view) && view.desired > 0) continue;
      const shared = sharedVolumesOf(view.spec);
      if (!shared.some((volume) => tried.has(volume))) await attempt(this.moveReplicas(view, homes, node));
      for (const volume of shared) tried.add(volume);
    }
    const { nodes, unreachable, coverage } = await this.#client.allVolumes({ node });
    const { volumes = [] } = nodes.find((one) => one.node === node) ?? {};
    if (unreachable.includes(nodeName) || coverage !== undefined)
      remainingData.push({ message: `${nodeName} did not list its volumes` });
    for (const { namespace, name } of volumes) {
      if (name === undefined) continue;
      const owner = listed.find((one) => one.namespace === namespace && one.name === name);
      if ((owner === undefined || !isKnown(owner)) && (await this.#mayExist({ namespace, name })))
        remainingData.push(unknownProblem({ namespace, name }, "its data cannot move"));
    }
    for (const { namespace, name, volume } of volumes)
      if (name === undefined && !tried.has(`${namespace}/${volume}`))
        await attempt(this.move({ namespace, volume, from: node }));
    if (remainingData.length === 0) return;
    const steps = [...new Set(remainingData.map(({ next }) => next))];
    throw new CommandFailure({
      code: "failed",
      message: `${nodeName} is drained, but still has data: ${[...new Set(remainingData.map(({ message }) => message))].join("; ")}`,
      next: (steps.length === 1 ? steps[0] : undefined) ?? "fix the cause and run the command again",
    });
  }

  /** A list omits both deleted deployments and those that a partition hides. */
  #mayExist(key: { readonly namespace: string; readonly name: string }): Promise<boolean> {
    return this.#client.find(key).then(
      ({ status }) => status === "active",
      (error: unknown) => !(error instanceof ProblemError) || error.problem.code !== "not-found",
    );
  }

  /**
   * Awaits `work`. If `work` fails, prints the moves that completed earlier, and rethrows. Completed moves
   * are not rolled back.
   */
  async reportCompletedOnFailure(work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      await this.#context.console.writeError(this.moved.map(formatMoved).join(""));
      throw error;
    }
  }

  async moveReplicas(
    { namespace, name }: DeploymentView,
    homes: ReturnType<typeof selectReplicas>,
    from?: string,
  ): Promise<void> {
    for (const { replica } of homes) {
      const isAlreadyMoved = this.moved.some(
        (move) =>
          move.namespace === namespace &&
          move.deployments.some((one) => one.name === name && one.replicas.some((each) => each === replica)),
      );
      if (!isAlreadyMoved)
        await this.move({
          namespace,
          name,
          ...omitUndefined({ replica, from }),
        });
    }
  }

  async move(target: MoveRequest): Promise<void> {
    const { console } = this.#context;
    const { to, within, timeout } = this.#options;
    const line = new ProgressLine(this.#context);
    const printed = new Set<string>();
    const onView = async (view: MoveView): Promise<void> => {
      const messages = [...(printed.size === 0 ? [formatMoveStart(view)] : []), ...statusMessagesOf(view)];
      for (const text of messages.filter((one) => !printed.has(one))) {
        printed.add(text);
        await line.clear();
        await console.writeError(`${text}\n`);
      }
      await line.show(formatMoveProgress(view));
    };
    const request = {
      ...target,
      ...omitUndefined({ to }),
      ...omitUndefined({ withinMs: within }),
    };
    const watch = {
      ...waitOptions(this.#context, timeout),
      onView,
      onState: (state: string) => void line.show(state),
    };
    try {
      this.moved.push(await moveData(this.#client, request, watch));
    } finally {
      await line.clear();
    }
  }
}

/**
 * Returns whether the problem affects only one volume move, so that the remaining moves may still succeed.
 */
function affectsOnlyOneMove({ code }: Problem): boolean {
  return code === "unplaceable" || code === "conflict" || code === "no-steward";
}

function formatVolumeNames({ namespace, volumes }: MoveView): string {
  return joined(volumes.map((volume) => `${namespace}/${volume}`));
}

function formatMoveStart(view: MoveView): string {
  const size = view.bytes === undefined ? "" : ` (${formatSize(view.bytes)})`;
  return `copying ${formatVolumeNames(view)}${size} from ${view.fromName} to ${view.toName}`;
}

/** Returns the status messages for the move's current state. The caller prints each only once. */
function statusMessagesOf(view: MoveView): readonly string[] {
  const { deployments, stage, passMs, reason } = view;
  const who = joined(deployments.map(({ name }) => name));
  const messages: string[] = [];
  if (stage === "waiting" || (stage === "deciding" && reason !== undefined))
    messages.push(`waiting: ${reason}`);
  if (passMs !== undefined && who !== "")
    messages.push(
      `pass ${view.passes} took ${formatPassTime(passMs)}: ${who} will be down while stopping, copying a final pass and restarting`,
    );
  return messages;
}

function formatMoveProgress({ stage, passes, sentBytes, toName }: MoveView): string {
  const sent = `${formatSize(sentBytes)} sent`;
  if (stage === "preparing") return `${toName} is fetching the images`;
  if (stage === "copying") return `pass ${passes + 1}: ${sent}`;
  return stage === "finishing" ? `last pass: ${sent}` : stage.replace("-", " ");
}

export function formatMoved(move: Moved): string {
  const { fromName, toName, outageMs, deployments } = move;
  const away =
    outageMs === undefined
      ? ""
      : `; ${joined(deployments.map(({ name }) => name))} down for ${formatElapsed(outageMs)}`;
  return `${formatVolumeNames(move)}: moved from ${fromName} to ${toName}${away}\n`;
}
