import { formatBytes } from "../../../format/bytes.ts";
import { verifiersOf } from "../../../model/ingress/verifiers.ts";
import { formatCpu } from "../../../format/cpu.ts";
import { formatJob, type JobView } from "../../../model/jobs/job.ts";
import { manifestText, shortManifest } from "../../../manifest/manifest-text.ts";
import type { ReplicaTemplate, Resources } from "../../../model/deployment/spec.ts";
import { hasWithheld, withheld } from "../../../model/permissions/redaction.ts";
import { formatDependencies } from "../../../model/deployment/start-order.ts";
import { formatUpdatePolicy } from "../../../model/deployment/update-policy.ts";
import { formatPlace } from "../../../model/scheduling/constraints.ts";
import { withProblems, type DiagnosedDeployment } from "../../../model/problems/diagnosis.ts";
import type { ContainerView, DeploymentView, ReplicaView } from "../../../model/views.ts";
import { writtenPort } from "../../../manifest/values/fields.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatFailedVersionOutput } from "./crash-output.ts";
import { readAwakeReasons, type ReplicaReason } from "./awake-reasons.ts";
import { nodeNames, type NodeNames } from "./node-names.ts";
import { formatSource } from "./state-source.ts";
import { connect, show, type Program } from "../../root.ts";
import { diagnosisContextOf } from "../../../client/queries/diagnosis-context.ts";
import { problemFacts } from "../../../format/deployment-status.ts";
import { formatDueTime, formatRunResult } from "../../../format/job-status.ts";
import { waitsFor } from "../../../format/replica-status.ts";
import { formatFacts, formatTable } from "../../terminal/table.ts";
import { formatDuration } from "../../../format/duration.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { formatImages, mainContainer, requestOf } from "../../../model/deployment/template.ts";
import { reservedCpuOf, formatScale } from "../../../model/deployment/autoscaling.ts";
import { kindOf, formatDeclinedConfigs } from "../../../model/storage/config.ts";
import { withPlaceholders, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { formatReason } from "../../../format/event-cause.ts";
import {
  formatAwakeReason,
  phaseWithSleep,
  sleepStateOf,
  formatPhaseAge,
} from "../../../format/sleep-status.ts";
import { formatVmStarts } from "../../../format/runtimes.ts";
import { formatCopies } from "../../../format/copies-status.ts";
import { fastFailoverPrice } from "../../../model/storage/fast-failover.ts";
import { copyBytesOf } from "../../../model/storage/replication.ts";
import { formatSyncEvery, syncEveryMsDefault } from "../../../model/storage/sync-interval.ts";
import { formatReach } from "../../../model/network/reach.ts";
import { formatVerifyEvery, verifyEveryMsDefault } from "../../../model/storage/verification.ts";
import { type SharedVolumeView, sharedVolumeView, withVolumes } from "./shared-volumes.ts";
import { isHolder } from "../../../model/storage/held-volumes.ts";
import { onDeploymentOrVolume } from "../../volumes/volume-target.ts";
import { rateListed } from "../../../client/queries/health.ts";
import { readRelatedState } from "../../../client/queries/machine-loss.ts";
import { formatBlocked, formatCause, formatSeverity } from "../../../format/health.ts";
import { defined } from "../../../model/assert.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { groupByCause } from "../../../model/problems/health-groups.ts";
import { causeKey, type Health, type RatedDeployment } from "../../../model/problems/health.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { allPortsOf } from "../../../model/network/published-aliases.ts";
import { formatBudget } from "../../../model/deployment/disruption.ts";
import { mountedSharedVolumesOf } from "../../../model/storage/volumes.ts";
import { exposureField, formatClients } from "../../../format/published-ports.ts";
import { destinationsOf } from "../../../model/network/destinations.ts";

const withheldNote = `viewers see ${withheld} instead of commands, variables and file contents`;

export function registerInspect(program: Program, context: CliContext): void {
  program
    .command("inspect")
    .argument("<name>", "NAME or NAMESPACE/NAME of a deployment, or of a shared replicated volume")
    .option("--manifest", "print the deployment as a manifest")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = deploymentTarget(name, flags.namespace);
      const view = await onDeploymentOrVolume(client, key, async (one) =>
        options.manifest === true ? client.inspect(one) : diagnosed(await client.find(one)),
      );
      if (options.manifest === true) {
        if (hasWithheld(view.spec))
          await context.console.writeError(`note: ${withheldNote}; this manifest cannot be applied\n`);
        await show(context, flags, shortManifest(view.spec), manifestText);
        return;
      }
      // Only the specs of other deployments show that this one is a task, such as a migration.
      const mayBeTask = view.spec.template.restart !== "always" && view.spec.job === undefined;
      const needsList =
        mayBeTask ||
        isHolder(view) ||
        view.spec.after !== undefined ||
        verifiersOf(view.spec).length > 0 ||
        mountedSharedVolumesOf(view.spec, "replicated").length > 0;
      const all = needsList ? ((await client.deployments(key.namespace).catch(ignoreRefusal)) ?? []) : [];
      if (isHolder(view)) {
        const holder = diagnosed(view);
        return show(context, flags, sharedVolumeView(holder, all), (volume) => formatVolume(volume, holder));
      }
      const names = flags.json === true ? String : await nodeNames(client, key);
      const text = flags.json === true ? "" : await formatFailedVersionOutput(context, client, view);
      const diagnosisContext = await diagnosisContextOf(client, [view]);
      const views = [...all.map(withPlaceholders), view];
      const related = await readRelatedState(
        client,
        views.map(({ spec }) => spec),
      );
      const rated = rateListed(views, related, diagnosisContext);
      const { health } = defined(rated.get(deploymentName(view)), "a rating");
      await show(
        context,
        flags,
        {
          ...withVolumes(withProblems(view, diagnosisContext), all.filter(isHolder).map(diagnosed), all),
          health,
          ...exposureField(view),
          ...(await readAwakeReasons(client, view)),
        },
        (shown) =>
          formatDeployment(shown, names, healthFacts(view, health, rated.values()), shown.volumes) + text,
      );
    });
}

function diagnosed(listed: ListedDeployment): DiagnosedDeployment {
  return withProblems(withPlaceholders(listed), { nowMs: Date.now() });
}

function formatVolume(
  { namespace, volume, users, status }: SharedVolumeView,
  holder: DiagnosedDeployment,
): string {
  const { application, place, holder: settings } = holder.spec;
  const facts: [string, string][] = [
    ["volume", `${namespace}/${volume}`],
    ["used by", users.join(", ")],
  ];
  if (holder.troubles.length === 0) facts.push(["status", status]);
  if (application !== undefined) facts.push(["application", application]);
  if (place !== undefined) facts.push(["place", formatPlace(place)]);
  if (settings?.beside !== undefined) facts.push(["moves with", settings.beside]);
  return formatFacts([...facts, ...copiesFacts(holder), ...problemFacts(holder, holder.troubles)]);
}

function formatDeployment(
  view: DiagnosedDeployment & { readonly awake?: readonly ReplicaReason[] },
  names: NodeNames,
  health: readonly [string, string][],
  volumes: readonly SharedVolumeView[] = [],
): string {
  const { template } = view.spec;
  const sleep = sleepStateOf(view.replicas);
  const facts: [string, string][] = [
    ["name", `${view.namespace}/${view.name}`],
    ["id", view.id],
    [
      "status",
      `${view.status}, ${view.running} of ${view.desired} running${sleep === undefined ? "" : `, ${sleep}`}`,
    ],
    ["image", formatImages(template)],
    ["template", view.templateHash],
    ["reserved", formatReservation(requestOf(template))],
    ...limitFacts(template),
    [
      "restart",
      template.restartLimit === undefined
        ? template.restart
        : `${template.restart}, at most ${template.restartLimit === 1 ? "once" : `${template.restartLimit} times`}`,
    ],
    // Scripts parse this output line, so the label `steward` and the position of the node's name must not
    // change.
    ["steward", view.steward === undefined ? "none" : `${names(view.steward)} (leader)`],
    ["epoch", `${view.epoch}`],
    ["source", formatSource(view.freshness, names(view.freshness.node))],
  ];
  const { entrypoint, command } = mainContainer(template);
  if (entrypoint !== undefined) facts.splice(4, 0, ["entrypoint", JSON.stringify(entrypoint)]);
  if (command !== undefined) facts.splice(4, 0, ["command", JSON.stringify(command)]);
  for (const { image, digest } of view.pins ?? []) facts.push(["digest", `${image}@${digest}`]);
  for (const port of allPortsOf(view.spec))
    facts.push([
      "port",
      `${writtenPort(port)}${port.direct === true ? ", direct" : ""}${port.published === undefined || port.local === true ? "" : `, ${formatClients(port, view.spec.exposure)}`}`,
    ]);
  const { allow, aliases } = formatReach(view.spec);
  const { application, after, update, place, guarantee, ordinals, disruption } = view.spec;
  if (template.runtime !== undefined) facts.push(["runtime", template.runtime]);
  if (template.vm !== undefined) facts.push(["boot", template.vm.boot]);
  if (template.warm === true) facts.push(["warm", "true"]);
  facts.push(...scaleFacts(view));
  for (const one of view.awake ?? [])
    facts.push(["awake", `replica ${one.replica} is ${formatAwakeReason(one)}`]);
  if (aliases !== "") facts.push(["aliases", aliases]);
  if (template.subdomain !== undefined) facts.push(["subdomain", template.subdomain]);
  if (template.floatingIp !== undefined) facts.push(["floating IP", template.floatingIp.address]);
  if (allow !== "") facts.push(["allow", allow]);
  if (view.spec.private === true) facts.push(["private", "true"]);
  if (destinationsOf(template).length > 0) facts.push(["reach", destinationsOf(template).join(", ")]);
  for (const [program, settings] of Object.entries(view.spec.programs ?? {}))
    facts.push(["program", `${program} ${JSON.stringify(settings)}`]);
  if (application !== undefined) facts.push(["application", application]);
  if (after !== undefined) facts.push(["after", formatDependencies(after).replaceAll(",", ", ")]);
  if (update !== undefined) facts.push(["update", formatUpdatePolicy(update)]);
  if (ordinals !== undefined) facts.push(["ordinals", ordinals]);
  if (disruption !== undefined) facts.push(["disruption", formatBudget(disruption)]);
  if (place !== undefined) facts.push(["place", formatPlace(place)]);
  if (guarantee !== undefined && view.spec.failover === undefined) facts.push(["guarantee", guarantee]);
  facts.push(...copiesFacts(view));
  for (const { volume, status } of volumes) facts.push(["volume", `${volume} (replicated): ${status}`]);
  const { job } = view.spec;
  if (job !== undefined)
    facts.push(["job", formatJob(job).replace(/^job /, "")], ...runFacts(view.job ?? {}, job.timeZone));
  for (const copy of template.configs ?? [])
    facts.push([kindOf(copy), `${copy.name}, version ${copy.version}`]);
  if (template.ownConfigs !== undefined) facts.push(["own configs", String(template.ownConfigs.length)]);
  for (const text of formatDeclinedConfigs(template, formatReason)) facts.push(["note", text]);
  if (view.freshness.note !== undefined) facts.push(["note", view.freshness.note]);
  if (hasWithheld(view.spec)) facts.push(["note", withheldNote]);
  facts.push(...health, ...problemFacts(view, view.troubles));
  return `${formatFacts(facts)}\n${formatReplicas(view)}${formatContainers(view)}`;
}

function healthFacts(
  view: DeploymentView,
  health: Health,
  all: Iterable<RatedDeployment>,
): readonly [string, string][] {
  const group = groupByCause(all).find(({ cause }) => causeKey(cause) === causeKey(health.cause));
  if (group === undefined) return [];
  const blocked = formatBlocked(health);
  const row: [string, string] = [
    "health",
    `${formatSeverity(health)}${blocked === undefined ? "" : `: ${blocked}`}`,
  ];
  return group.cause.name === deploymentName(view) ? [row] : [row, ["cause", formatCause(group)]];
}

function copiesFacts(view: DeploymentView): readonly [string, string][] {
  const facts: [string, string][] = [];
  if (view.spec.template.copies !== undefined)
    facts.push(
      ["storage", `${formatBytes(copyBytesOf(view.spec, view.copies))} per copy`],
      ["failover", view.spec.failover === undefined ? "lease" : `fast; ${fastFailoverPrice}`],
      ["sync every", formatSyncEvery(view.spec.syncEveryMs ?? syncEveryMsDefault)],
      ["verify every", formatVerifyEvery(view.spec.verifyEveryMs ?? verifyEveryMsDefault)],
    );
  if (view.spec.template.writeThrough === true) facts.push(["writes", "write-through"]);
  for (const text of formatCopies(view, Date.now())) facts.push(["copies", text]);
  return facts;
}

function scaleFacts(view: DeploymentView): readonly [string, string][] {
  const { scale, sleep } = view.spec;
  const load: [string, string][] = scale === undefined ? [] : [["load", formatLoad(view)]];
  if (sleep === undefined) return scale === undefined ? [] : [["scale", formatScale(scale)], ...load];
  const [idle, wait] = [formatDuration(sleep.idleMs), formatDuration(sleep.waitMs)];
  return [
    ["scale", scale === undefined ? "0 to 1 replicas" : formatScale({ ...scale, min: 0 })],
    ["sleep", `${sleep.mode} after ${idle} idle; clients wait up to ${wait}`],
    ...load,
  ];
}

function formatLoad({ scale, spec, desired, replicas }: DeploymentView): string {
  if (sleepStateOf(replicas) === "asleep") return "none: the deployment is asleep";
  if (desired === 0) return "none: the deployment is stopped";
  if (reservedCpuOf(spec.template) === 0)
    return "unknown: this version reserves no CPU, so the replica count does not change";
  return scale?.loadPercent === undefined
    ? "unknown: no replica has reported a full minute of usage since it became ready"
    : `${scale.loadPercent}% of the reserved CPU over the last minute`;
}

function runFacts(
  { working, earlier = [], waiting, last, nextDueMs }: JobView,
  zone: string,
): readonly [string, string][] {
  const runs = [last, ...earlier.toReversed(), working, waiting].filter((run) => run !== undefined);
  const facts = runs.map((run): [string, string] => [
    `run ${run.number}`,
    `due ${formatDueTime(run.dueMs, zone)}, ${formatRunResult(run)}`,
  ]);
  return nextDueMs === undefined ? facts : [...facts, ["next run", formatDueTime(nextDueMs, zone)]];
}

function formatReservation({ cpuMillis, memoryBytes, diskBytes }: Resources): string {
  const disk = diskBytes === undefined ? "" : `, disk ${formatBytes(diskBytes)}`;
  return `cpu ${formatCpu(cpuMillis)}, memory ${formatBytes(memoryBytes)}${disk}`;
}

/**
 * Returns a line for each container whose limits differ from its reservation. Limits are per container: one
 * container cannot use the unused share of another.
 */
function limitFacts({ containers }: ReplicaTemplate): readonly [string, string][] {
  return containers.flatMap(({ name, resources }): readonly [string, string][] => {
    const { cpuMillis, memoryBytes, reservedCpuMillis, reservedMemoryBytes } = resources;
    if (reservedCpuMillis === undefined && reservedMemoryBytes === undefined) return [];
    const cpu = cpuMillis === 0 ? "none" : formatCpu(cpuMillis);
    const memory = memoryBytes === 0 ? "none" : formatBytes(memoryBytes);
    return [[containers.length === 1 ? "limits" : `limits of ${name}`, `cpu ${cpu}, memory ${memory}`]];
  });
}

function formatReplicas(view: DiagnosedDeployment): string {
  const nowMs = Date.now();
  const hasChosen = view.replicas.some(({ chosenPorts }) => chosenPorts !== undefined);
  const hasVms = view.replicas.some(({ containers }) => formatVmStarts(containers) !== "");
  const hasIpv4 = view.replicas.some(({ ipv4 }) => ipv4 !== undefined);
  return formatTable(
    [
      ...["REPLICA", "PHASE", "NODE", "FOR", "RESTARTS", "ADDRESS"],
      ...(hasIpv4 ? ["IPV4"] : []),
      ...(hasChosen ? ["PORTS"] : []),
      ...(hasVms ? ["VM"] : []),
      "MESSAGE",
    ],
    view.replicas.map((replica) => [
      `${replica.replica}${replica.templateHash === view.templateHash ? "" : " (old)"}`,
      phaseWithSleep(formatPhase(view, replica), replica),
      replica.nodeName,
      formatPhaseAge(replica, nowMs),
      `${replica.restarts}`,
      replica.address,
      ...(hasIpv4 ? [replica.ipv4 ?? ""] : []),
      ...(hasChosen ? [(replica.chosenPorts ?? []).map(writtenPort).join(", ")] : []),
      ...(hasVms ? [formatVmStarts(replica.containers)] : []),
      waitsFor(view, replica) ?? "",
    ]),
  );
}

function formatPhase(
  { troubles: problems }: DiagnosedDeployment,
  { replica, phase, ready }: ReplicaView,
): string {
  if (phase === "running" && !ready) return "running, not ready";
  if (phase !== "completed") return phase;
  return problems.some((one) => one.kind === "failed" && one.replica === replica) ? "failed" : phase;
}

/**
 * Formats the containers of replicas that have more than one. For a single container, the replica's row
 * already has all the information.
 */
function formatContainers({ replicas }: DeploymentView): string {
  const rows = replicas.flatMap((replica) =>
    replica.containers.length < 2
      ? []
      : replica.containers.map((container) => [
          `${replica.replica}`,
          `${container.name}${container.isInit ? " (init)" : ""}`,
          phaseWithSleep(container.phase, replica),
          container.ready ? "yes" : "no",
          `${container.restarts}`,
          formatLastExit(container),
          formatReason(container.message ?? ""),
        ]),
  );
  if (rows.length === 0) return "";
  const titles = ["REPLICA", "CONTAINER", "PHASE", "READY", "RESTARTS", "LAST EXIT", "MESSAGE"];
  return `\n${formatTable(titles, rows)}`;
}

function formatLastExit({ exitCode, oomKilled }: ContainerView): string {
  if (oomKilled === true) return "out of memory";
  return exitCode === undefined ? "" : `${exitCode}`;
}
