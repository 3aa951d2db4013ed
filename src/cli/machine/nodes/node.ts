/** `muster node ...`: adds, upgrades, drains, cordons, labels, taints and permanently removes machines. */
import type { NodeAvailability } from "../../../api/fleet.ts";
import { noChange, type LabelsAndTaintsChange } from "../../../model/fleet/labels-and-taints.ts";
import { DrainWatch } from "../../../client/waiting/drain-watch.ts";
import { heldOn, type HeldThere } from "../../../client/waiting/drained.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { poll, type WaitOptions } from "../../../client/waiting/wait.ts";
import { waitWithProgress } from "../../deployments/wait-with-progress.ts";
import { parseLabelChange, parseTaintChange } from "../../../manifest/values/labels-and-taints.ts";
import { parseDuration } from "../../../manifest/values/quantity.ts";
import { connect, show, type AgentFlags, type Program } from "../../root.ts";
import { registerAdd } from "./add/command.ts";
import { registerUpgrade } from "./upgrade/command.ts";
import { registerForget } from "./forget-node.ts";
import { awaitStores, warnBeforeDrain } from "./drain-notes.ts";
import type { CliContext } from "../../terminal/console.ts";
import { flag, flags as several } from "../../terminal/flags.ts";
import { formatLabels } from "./nodes.ts";
import { formatMoved, Mover, parseWithin, withinHelp } from "../../volumes/volume-move.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { nodeCommand } from "./node-command.ts";
import { describeResyncs } from "../../../client/waiting/resync-progress.ts";
import { countedWithVolumes } from "../../../format/volume-names.ts";
import { firstAllowance } from "../../../client/waiting/allowance.ts";
import { PollHistory } from "../../../client/waiting/poll-history.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";

const drainTimeoutMs = 5 * 60_000;

export function registerNode(program: Program, context: CliContext): void {
  const node = nodeCommand(program);
  registerAdd(node, context);
  registerUpgrade(node, context);
  registerDrain(node, context);
  node
    .command("cordon")
    .description("stop scheduling new replicas on a node; its current replicas keep running")
    .argument("<node>", "node name or id prefix")
    .action(async (wanted, _options, command) => {
      const flags = command.optsWithGlobals();
      const response = await connect(flags, context).setAvailability(wanted, "cordoned");
      await show(context, flags, response, ({ name }) => `${name} accepts no new replicas\n`);
    });
  node
    .command("uncordon")
    .description("allow new replicas on a node again after a drain or cordon")
    .argument("<node>", "node name or id prefix")
    .action(async (wanted, _options, command) => {
      const flags = command.optsWithGlobals();
      const response = await connect(flags, context).setAvailability(wanted, "open");
      await show(context, flags, response, ({ name }) => `${name} accepts replicas\n`);
    });
  node
    .command("label")
    .description("set node labels for placement rules: disk=ssd sets a label, and disk- removes it")
    .argument("<node>", "node name or id prefix")
    .argument("<labels...>", "KEY=VALUE to set a label, or KEY- to remove it", several(parseLabelChange), [])
    .action(async (wanted, labels, _options, command) => {
      await changeLabelsAndTaints(
        wanted,
        { ...noChange, labels: joined(labels) },
        command.optsWithGlobals(),
        context,
      );
    });
  node
    .command("taint")
    .description("keep away replicas that do not tolerate a taint: gpu sets a taint, and gpu- removes it")
    .argument("<node>", "node name or id prefix")
    .argument("<taints...>", "TAINT to set a taint, or TAINT- to remove it", several(parseTaintChange), [])
    .action(async (wanted, taints, _options, command) => {
      await changeLabelsAndTaints(
        wanted,
        { ...noChange, taints: joined(taints) },
        command.optsWithGlobals(),
        context,
      );
    });
  registerForget(node, context);
}

function registerDrain(node: ReturnType<typeof nodeCommand>, context: CliContext): void {
  node
    .command("drain")
    .description(
      "move a node's replicas to other nodes and accept no new ones, for example before maintenance",
    )
    .argument("<node>", "node name or id prefix")
    .option("--no-wait", "do not wait for the replicas to move")
    .option("--keep-copies", "leave the second copies of replicated volumes on a machine that returns soon")
    .option("--move-data", "also move the volumes, one at a time, each to a machine that fits")
    .option("--within <duration>", `with --move-data: ${withinHelp}`, flag(parseWithin))
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), drainTimeoutMs)
    .action(async (wanted, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      if (options.moveData === true && !options.wait)
        throw usageFailure(
          "--move-data must wait for each move before it starts the next, so it cannot be used with --no-wait",
          "remove --no-wait",
        );
      if (options.moveData !== true && options.within !== undefined)
        throw usageFailure("--within applies only when data is moved", "add --move-data");
      const keepsCopies = options.keepCopies === true;
      if (keepsCopies && options.moveData === true)
        throw usageFailure(
          "--keep-copies leaves data on the machine, so it cannot be used with --move-data",
          "remove one of the two",
        );
      await warnBeforeDrain(client, context, wanted);
      const mover = new Mover(client, context, options);
      const drained = await client.setAvailability(
        wanted,
        "draining",
        keepsCopies ? { keepCopies: true } : {},
      );
      if (options.moveData === true) await mover.reportCompletedOnFailure(mover.moveAllOf(drained));
      const moves = options.moveData === true ? { moves: mover.moved } : {};
      const held = options.wait
        ? await waitWithProgress(context, options.timeout, (wait) =>
            waitUntilDrained(client, { ...drained, keepsCopies }, wait),
          )
        : undefined;
      if (options.wait) await awaitStores(client, context, drained.name);
      await show(
        context,
        flags,
        { ...drained, ...held, ...moves },
        () => `${mover.moved.map(formatMoved).join("")}${formatDrained(drained, held)}`,
      );
    });
}

function joined<T>(changes: readonly Readonly<Record<string, T>>[]): Readonly<Record<string, T>> {
  return Object.fromEntries(changes.flatMap((change) => Object.entries(change)));
}

async function changeLabelsAndTaints(
  wanted: string,
  change: LabelsAndTaintsChange,
  given: AgentFlags & { readonly json?: true },
  context: CliContext,
): Promise<void> {
  const updated = await connect(given, context).changeLabelsAndTaints(wanted, change);
  await show(context, given, updated, ({ name, labels, taints }) => {
    const kept =
      taints.length === 0 ? "" : `, and keeps away replicas that do not tolerate ${taints.join(", ")}`;
    return `${name} has ${formatLabels(labels) || "no labels"}${kept}\n`;
  });
}

/** Waits until the replicas have moved, and resolves with the replicas that stay on the node. */
async function waitUntilDrained(
  client: MusterClient,
  { node, name, keepsCopies }: NodeAvailability & { readonly keepsCopies: boolean },
  options: WaitOptions,
): Promise<HeldThere> {
  const waitSubject = {
    name,
    lacks: "still has replicas",
    next: `add a machine or free up capacity, repair the replicas that are not ready or relax their disruption budget, and run the command again; muster node uncordon ${name} cancels the drain`,
  };
  const watch = new DrainWatch(performance.now());
  const polls = new PollHistory();
  return poll(waitSubject, options, async () => {
    const [deployments, nodes] = await Promise.all([client.deployments(undefined), client.nodes({ node })]);
    const { promises } = await client.promises("fleet", { node });
    const held = heldOn(node, deployments, promises, { keepsCopies });
    const problem = watch.check(
      nodes.find(({ id }) => id === node),
      held.going.length,
      performance.now(),
    );
    if (problem !== undefined) throw new CommandFailure(problem);
    const reasons = new Set(held.going.flatMap(({ reason }) => reason ?? []));
    const count = `${countedWithVolumes(held.going, "replica")} ${held.going.length === 1 ? "is" : "are"}`;
    const resyncs = await describeResyncs(
      held.going,
      deployments,
      async (id) => (await client.promises("fleet", { node: id })).promises,
    );
    const state = [`${count} waiting to move`, ...reasons, ...resyncs].join("; ");
    const next =
      resyncs.length < held.going.length
        ? waitSubject.next
        : "the sync continues, so run the command again to wait for it; a reboot needs no drain";
    const moving = deployments
      .filter(isKnown)
      .filter(
        ({ job, replicas, homes = [] }) =>
          job === undefined && [...replicas, ...homes].some((one) => one.node === node),
      );
    for (const view of moving) polls.observe(view);
    const allowance = firstAllowance(moving, polls);
    return { done: held.going.length === 0 ? held : undefined, state, next, allowance };
  });
}

function formatDrained({ name }: NodeAvailability, held: HeldThere | undefined): string {
  if (held === undefined) return `${name} is draining\n`;
  const staying = held.staying.map(({ replica, reason }) => `  ${replica}: ${reason}\n`);
  const rest =
    staying.length === 0
      ? ""
      : `these ${held.staying.some(({ isVolume }) => isVolume) ? "stay" : "replicas keep running"} there until the machine stops:\n${staying.join("")}`;
  const hasData = held.staying.some((one) => one.hasData);
  const advice = hasData ? `muster node drain ${name} --move-data moves their data too\n` : "";
  return `${name} is drained, and accepts no new replicas until you run muster node uncordon ${name}\n${rest}${advice}`;
}
