/** `muster rollout`: shows, pauses, resumes and rolls back the updates of a deployment or application. */
import type { RolloutChange } from "../../api/deployments.ts";
import type { WriteResponse } from "../../api/writes.ts";
import { releasesOfDeployment } from "../../applying/releases/history.ts";
import { releaseOfVersion } from "../../model/deployment/release.ts";
import { returnedValueNotes } from "../../format/rollback-notes.ts";
import { pinFor, pinsField, shortDigest, type Pin } from "../../model/images/pin.ts";
import { isReadyOrDone } from "../../model/cohort/promise.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { versionContents } from "../../model/deployment/template.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import type { DeploymentView, ReplicaView, RolloutView } from "../../model/views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatAge } from "../../format/duration.ts";
import { CommandFailure } from "../../client/failures.ts";
import { waitsFor } from "../../format/replica-status.ts";
import { problemFacts } from "../../format/deployment-status.ts";
import { parseVersion } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { formatFacts, formatTable } from "../terminal/table.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { prepareGitopsNotes } from "./gitops-notes.ts";
import { formatFailedVersionOutput } from "./status/crash-output.ts";
import { showWrites, waitTimeoutMsDefault, type WriteFlags } from "./writes.ts";
import { formatReason } from "../../format/event-cause.ts";
import { showReleases, undoApplication } from "./releases/application.ts";
import { rolloutTarget } from "./releases/target.ts";
import { ok } from "../../model/outcome.ts";
import { usageFailure } from "../terminal/failure.ts";
import { warnOfSecondUndo } from "./releases/second-undo.ts";
import { Option } from "@commander-js/extra-typings";
import { formatTrial } from "../../client/waiting/working.ts";

const nameArgument = ["<name>", "NAME or NAMESPACE/NAME"] as const;
const targetArgument = [
  "[name]",
  "a deployment, or else an application (default: the Compose project in this directory)",
] as const;
const applicationOption = [
  "--application <name>",
  "the application, even if a deployment has the same name",
] as const;

export function registerRollout(program: Program, context: CliContext): void {
  const rollout = program.command("rollout").helpCommand(false);
  rollout
    .command("status")
    .description("show the progress of the current rollout, the replicas it waits for, and failures")
    .argument(...nameArgument)
    .action((name, _options, command) => showStatus(context, name, command.optsWithGlobals()));
  rollout
    .command("history")
    .description("list the versions of a deployment, or the releases of an application")
    .argument(...targetArgument)
    .option(...applicationOption)
    .action(async (_name, _options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const target = await rolloutTarget(context, client, {
        ...flags,
        names: command.args,
        explicitNamespace: explicitNamespace(command, flags, context),
      });
      if (typeof target !== "string") return showReleases(context, client, target, flags);
      return showHistory(context, target, flags);
    });
  rollout
    .command("undo")
    .description("return a deployment to its last working version, or an application to its previous release")
    .argument(...targetArgument)
    .allowExcessArguments()
    .option(...applicationOption)
    .addOption(new Option("--all").hideHelp())
    .option(
      "--to <version>",
      "roll back to this version or release from the history, with the current secrets and configs",
      flag((text) => (text === "0" ? ok(0) : parseVersion(text))),
    )
    .option("--wait", "wait until all replicas run that version")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (_name, { to }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const target = await rolloutTarget(context, client, {
        ...flags,
        names: command.args,
        explicitNamespace: explicitNamespace(command, flags, context),
      });
      if (typeof target !== "string") return undoApplication(context, client, target, flags);
      if (to === 0) throw usageFailure("--to 0 is not a version number");
      if (to === undefined)
        await warnOfSecondUndo(context, client, deploymentTarget(target, flags.namespace), flags);
      return changeRollout(context, target, flags, { kind: "undo", ...omitUndefined({ to }) });
    });
  rollout
    .command("pause")
    .description("pause the rollout; lost replicas are recreated with the version they had")
    .argument(...nameArgument)
    .action(async (name, _options, command) => {
      const flags = command.optsWithGlobals();
      const key = deploymentTarget(name, flags.namespace);
      const response = await connect(flags, context).steer(key, { kind: "pause" });
      await show(
        context,
        flags,
        response,
        ({ changed }) => `${deploymentName(key)}: updates are paused${changed ? "" : " already"}\n`,
      );
    });
  rollout
    .command("resume")
    .description("resume a paused rollout, or retry a failed version")
    .argument(...nameArgument)
    .option("--wait", "wait until all replicas run the declared version")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action((name, _options, command) =>
      changeRollout(context, name, command.optsWithGlobals(), { kind: "resume" }),
    );
}

type ShowFlags = Parameters<typeof connect>[0] & { readonly namespace: string; readonly json?: true };

async function readRollout(context: CliContext, name: string, flags: ShowFlags) {
  const client = connect(flags, context);
  const view = await client.inspect(deploymentTarget(name, flags.namespace));
  if (view.rollout === undefined) throw unknownRollout(view);
  return { client, view, rollout: view.rollout };
}

async function showStatus(context: CliContext, name: string, flags: ShowFlags): Promise<void> {
  const { client, view, rollout } = await readRollout(context, name, flags);
  const output = flags.json === true ? "" : await formatFailedVersionOutput(context, client, view, undefined);
  await show(context, flags, rollout, () => formatStatus(view, rollout) + output);
}

async function showHistory(context: CliContext, name: string, flags: ShowFlags): Promise<void> {
  const { client, view, rollout } = await readRollout(context, name, flags);
  const output =
    flags.json === true
      ? ""
      : await formatFailedVersionOutput(context, client, view, failedVersions(rollout));
  const releases = await releasesOfDeployment(client, view.spec);
  const changes = [...rollout.former, { ...rollout, templateHash: view.templateHash }]
    .toSorted((a, b) => a.version - b.version)
    .flatMap(({ version, templateHash }) => {
      const found = releaseOfVersion(releases, view.name, templateHash);
      return found === undefined
        ? []
        : { version, release: found.release.number, fields: found.change.fields };
    });
  const lines = changes
    .filter(({ fields }) => fields.length > 0)
    .map(
      ({ version, release, fields }) =>
        `version ${version} is from release ${release}, which changed ${fields.join(", ")}\n`,
    );
  await show(context, flags, { ...rollout, changes }, () =>
    [...lines, lines.length === 0 ? "" : "\n", formatHistory(view, rollout), output].join(""),
  );
}

async function changeRollout(
  context: CliContext,
  name: string,
  flags: Parameters<typeof connect>[0] & WriteFlags & { readonly namespace: string },
  change: RolloutChange,
): Promise<void> {
  const client = connect(flags, context);
  const key = deploymentTarget(name, flags.namespace);
  const noteGitops = await prepareGitopsNotes(context, flags, client, change.kind === "undo" ? [key] : []);
  const inspect = (): Promise<DeploymentView | undefined> => client.inspect(key).catch(() => undefined);
  const response = await client.steer(key, change);
  await noteGitops([{ key, response }]);
  const write = (response: WriteResponse): Promise<void> =>
    showWrites(context, client, [{ kind: "deployment", key, response }], flags);
  if (change.kind !== "undo" || !response.changed) return write(response);
  const after = await inspect();
  const notes = [...response.notes, ...returnedValueNotes(after)];
  await write({ ...response, notes }).catch(async (error: unknown) => {
    const isOvertaken = error instanceof CommandFailure && error.problem.code === "conflict";
    const view = isOvertaken ? await inspect() : undefined;
    if (view === undefined || !hasNewerValues(view, response)) throw error;
    const { templateHash, epoch, freshness } = view;
    await write({ ...response, templateHash, epoch, index: freshness.index, notes: [] });
  });
}

/**
 * Returns whether a rollback was followed only by an automatic update to newer secrets or configs. In that
 * case the template that the rollback restored is still declared, and the rollback counts as successful.
 */
function hasNewerValues(
  { status, templateHash, spec, rollout }: DeploymentView,
  undone: WriteResponse,
): boolean {
  const restored = rollout?.former.find((one) => one.templateHash === undone.templateHash);
  const isSameTemplate = status === "active" && baseHash(templateHash) === baseHash(undone.templateHash);
  return (
    isSameTemplate && restored?.contents !== undefined && restored.contents !== versionContents(spec.template)
  );
}

function unknownRollout(view: DeploymentView): Error {
  return new CommandFailure({
    code: "no-steward",
    message: `cannot read the version history of the deployment ${deploymentName(view)}: none of its nodes reports the history`,
    next: `muster cohort show ${deploymentName(view)} shows which of the deployment's nodes are reachable`,
  });
}

const statusLabels: Readonly<Record<string, string>> = { "under-way": "in progress", done: "complete" };

function formatStatus(view: DeploymentView, { version, status, declaredMs }: RolloutView): string {
  const nowMs = Date.now();
  const upToDate = view.replicas.filter(({ templateHash }) => templateHash === view.templateHash);
  const run = upToDate.filter(isReadyOrDone).length;
  // Omit problems that concern a single replica, because `monitoringLines` prints a line for each new replica
  // that is not ready.
  const problems = problemsOf(view, { nowMs }).filter(
    (one) => (one.needs !== "time" || one.kind === "held") && !("replica" in one),
  );
  return formatFacts([
    ["name", deploymentName(view)],
    [
      "version",
      `${version}, ${versionContents(view.spec.template)}, declared ${formatAge(nowMs - declaredMs)} ago`,
    ],
    [
      "status",
      `${statusLabels[status] ?? status}, ${run} of ${view.desired} ${view.desired === 1 ? "replica" : "replicas"} up to date and ready`,
    ],
    ...(status === "done" ? [] : monitoringLines(view, upToDate)).map(
      (text) => ["monitoring", text] as const,
    ),
    ...problemFacts(view, problems),
  ]);
}

const namedMax = 10;

/** Returns a line for each new replica that is not ready, and a line for the replicas that are on trial. */
function monitoringLines(view: DeploymentView, upToDate: readonly ReplicaView[]): readonly string[] {
  const waiting = upToDate.filter(({ ready, phase }) => !ready && phase !== "completed");
  const more = waiting.length - namedMax;
  return [
    ...waiting.slice(0, namedMax).map((replica) => formatWaitingReplica(view, replica)),
    ...(more > 0 ? [`${more} more that are not ready`] : []),
    ...[formatTrial(view) ?? []].flat(),
  ];
}

function formatWaitingReplica(view: DeploymentView, replica: ReplicaView): string {
  const { phase, nodeName, restarts } = replica;
  const again = restarts === 0 ? "" : `, restarted ${restarts === 1 ? "once" : `${restarts} times`}`;
  const why = waitsFor(view, replica);
  const how = phase === "running" ? "not ready" : phase;
  return `${view.name}/${replica.replica} on ${nodeName}, ${how}${again}${why === undefined ? "" : `: ${why}`}`;
}

function failedVersions({ former, failure }: RolloutView): readonly number[] {
  const versions = former.filter(({ outcome }) => outcome === "failed").map(({ version }) => version);
  return [...new Set([...versions, ...(failure === undefined ? [] : [failure.version])])];
}

function formatHistory(
  view: DeploymentView,
  { version, declaredMs, status, former, failure }: RolloutView,
): string {
  const nowMs = Date.now();
  const isFailed = failure?.templateHash === view.templateHash;
  const current = {
    version,
    declaredMs,
    images: versionContents(view.spec.template),
    ...pinsField(view.pins),
    outcome: isFailed
      ? "failed"
      : status === "done"
        ? "runs"
        : status === "paused"
          ? "paused"
          : "in progress",
    ...(isFailed ? { cause: failure.cause } : {}),
  };
  // `former` is not always sorted by version: if the update to version 3 is cancelled, version 3 enters the
  // list before version 2, which is still running.
  const formerVersions = former.map((one) => ({ ...one, images: one.contents ?? one.images }));
  const all = [...formerVersions.toSorted((a, b) => a.version - b.version), current];
  return formatTable(
    ["VERSION", "DECLARED", "IMAGE", "OUTCOME"],
    all.map((one) => [
      `${one.version}`,
      `${formatAge(nowMs - one.declaredMs)} ago`,
      `${one.images}${formatDigests(one.pins ?? [], all)}`,
      one.cause === undefined ? one.outcome : `${one.outcome}: ${formatReason(one.cause)}`,
    ]),
  );
}

/**
 * Formats the short digests of one version's images (`own`), but only for tags that resolved to a different
 * digest in another version.
 */
function formatDigests(own: readonly Pin[], versions: readonly { readonly pins?: readonly Pin[] }[]): string {
  const moved = own.filter(({ image, digest }) =>
    versions.some(({ pins }) => (pinFor(pins, image)?.digest ?? digest) !== digest),
  );
  return moved.length === 0 ? "" : ` (${moved.map(({ digest }) => shortDigest(digest)).join(", ")})`;
}
