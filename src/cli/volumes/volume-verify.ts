/** `muster volume verify`: compares the two copies of replicated volumes, or chooses the copy to keep. */
import { CommandFailure } from "../../client/failures.ts";
import { waitUntilVerified, type VerifyResult } from "../../client/waiting/verified.ts";
import { formatDifference, formatDifferingFiles } from "../../format/copies-status.ts";
import { formatProblem } from "../../format/deployment-status.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { copiesProblems } from "../../model/problems/copies-diagnosis.ts";
import { sanitize } from "../../model/sanitize.ts";
import type { DeploymentView } from "../../model/views.ts";
import { connect, show, type AgentFlags } from "../root.ts";
import { announceLoss } from "../terminal/confirm.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import type { Target } from "../terminal/target.ts";
import { parseMachine } from "./volume-move.ts";
import type { VolumeCommand } from "./volume-command.ts";
import { candidatesOf, keyOf, refuseOtherKinds, resolveName, withOnlyVolume } from "./volume-target.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { wordedFor, formatReplicaName } from "../../format/volume-names.ts";

type Flags = AgentFlags & { readonly json?: true };

const verifyTimeoutMs = 3_600_000;

export function registerVerify(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("verify")
    .description(
      "compare the two copies of replicated volumes while the replicas run, or choose the copy to keep",
    )
    .argument("<name>", "a deployment, DEPLOYMENT/REPLICA, DEPLOYMENT/VOLUME, or a shared replicated volume")
    .option("--no-wait", "do not wait for the result of the comparison")
    .option(
      "--timeout <duration>",
      "how long to wait for the comparison",
      flag(parseDuration),
      verifyTimeoutMs,
    )
    .option(
      "--keep <node>",
      "instead of comparing, continue from the copy on this machine; the other image becomes an old copy",
      flag(parseMachine),
    )
    .option("--yes", "with --keep: skip the confirmation prompt")
    .action(async (text, options, command) => {
      const flags = command.optsWithGlobals();
      if (options.keep === undefined && options.yes === true)
        throw usageFailure(
          "--yes confirms the choice of a copy, so it requires --keep",
          "add --keep NODE, or remove --yes",
        );
      const target = await replicatedTarget(connect(flags, context), text, flags.namespace);
      if (options.keep !== undefined) return keep(context, flags, target, { ...options, node: options.keep });
      return verify(context, flags, target, options);
    });
}

async function replicatedTarget(client: MusterClient, text: string, namespace: string): Promise<Target> {
  const given = await resolveName(client, await candidatesOf(client, text, namespace));
  const named = await withOnlyVolume(client, given);
  const { data, deployment } = named;
  if (data.name === undefined || deployment === undefined || named.volumes !== undefined)
    refuseOtherKinds(named, "it has no copies to compare");
  if (data.name === undefined && deployment === undefined && named.exists)
    throw new CommandFailure({
      code: "conflict",
      message: `${formatData(data)} is a plain volume, so it has no copies to compare`,
      next: "declare the volume with copies: 2 to replicate it",
    });
  return { key: keyOf(data), replica: data.replica };
}

async function verify(
  context: CliContext,
  flags: Flags,
  { key, replica }: Target,
  { wait, timeout }: { readonly wait: boolean; readonly timeout: number },
): Promise<void> {
  const client = connect(flags, context);
  const print = (replicas: readonly VerifyResult[]): Promise<void> =>
    show(context, flags, { ...key, replicas }, () =>
      replicas
        .map(
          (one) =>
            `${formatReplicaName(deploymentName(key), one.replica)}: ${sanitize(wordedFor(key.name, formatResult(one)))}\n`,
        )
        .join(""),
    );
  const started = await client.verifyCopies(key, replica);
  if (!wait) return print(started.replicas.map((one) => ({ replica: one, result: "requested" })));
  const line = new ProgressLine(context);
  const { view, results } = await waitUntilVerified(client, key, started, {
    timeoutMs: timeout,
    signal: context.console.interrupted,
    onState: (state) => void line.show(state),
  }).finally(() => line.clear());
  await print(results);
  if (results.some(({ result }) => result !== "equal")) throw failureOf(view, results);
}

function formatResult(one: VerifyResult): string {
  if (one.difference !== undefined)
    return [formatDifference(one.difference), ...formatDifferingFiles(one)].join("; ");
  if (one.error !== undefined) return `the copies could not be compared: ${one.error}`;
  return one.result === "equal"
    ? "the copies are equal"
    : "the comparison is requested; muster inspect shows its result";
}

function failureOf(view: DeploymentView, results: readonly VerifyResult[]): CommandFailure {
  const name = deploymentName(view);
  const replica = results.find(({ result }) => result === "different")?.replica;
  const problem = copiesProblems(name, view, Date.now()).find(
    (one) => one.kind === "copies-differ" && one.replica === replica,
  );
  return new CommandFailure(
    problem === undefined
      ? {
          code: "failed",
          message: `the copies of ${name} are not verified`,
          next: `muster inspect ${name} shows their state; fix the cause, and run the command again`,
        }
      : { code: "failed", message: `the copies of ${name} differ`, next: formatProblem(view, problem).next },
  );
}

async function keep(
  context: CliContext,
  flags: Flags,
  { key, replica }: Target,
  { node, yes }: { readonly node: string; readonly yes?: true },
): Promise<void> {
  const client = connect(flags, context);
  const preview = await client.keepCopy(key, { node, ...omitUndefined({ replica }), dryRun: true });
  await announceLoss(
    context.console,
    flags,
    preview.notes.map((note) => wordedFor(key.name, note)),
    yes === true ? undefined : "--yes",
  );
  const kept = await client.keepCopy(key, {
    node: preview.node,
    replica: preview.replica,
    mayLoseWrites: !preview.isCurrent,
  });
  await show(
    context,
    flags,
    { ...key, ...kept },
    () =>
      `${formatReplicaName(deploymentName(key), kept.replica)}: the copy on ${sanitize(kept.nodeName)} is kept\n`,
  );
}
