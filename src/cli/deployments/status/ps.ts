import { formatPublishedPorts, exposureField } from "../../../format/published-ports.ts";
import { formatMissingVoters, missingVotersAdvice } from "../../../format/store-status.ts";
import { listStores } from "../../../client/queries/store-quorum.ts";
import { formatImages } from "../../../model/deployment/template.ts";
import { withProblems, type DiagnosedDeployment } from "../../../model/problems/diagnosis.ts";
import type { DeploymentView, NodeView } from "../../../model/views.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { diagnosisContextOf } from "../../../client/queries/diagnosis-context.ts";
import { formatBriefProblems, formatStatus } from "../../../format/deployment-status.ts";
import { deployedFolderProject } from "../folder-project.ts";
import { connect, explicitNamespace, show, type Program } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatTable } from "../../terminal/table.ts";
import { formatReason } from "../../../format/event-cause.ts";
import { formatDeclinedConfigs } from "../../../model/storage/config.ts";
import { withPlaceholders } from "../../../model/deployment/listed-deployment.ts";
import { formatVmStarts } from "../../../format/runtimes.ts";
import { formatBriefCopies } from "../../../format/copies-status.ts";
import { readMachineLoss, readRelatedState } from "../../../client/queries/machine-loss.ts";
import {
  formatMachineLoss,
  formatStopsWithout,
  machineLossField,
  type LossAnswer,
} from "../../../format/machine-loss.ts";
import { isGuest } from "../../../model/storage/guest.ts";
import { formatVolumeTable, sharedVolumeView, withVolumes } from "./shared-volumes.ts";
import { isHolder } from "../../../model/storage/held-volumes.ts";
import { rateListed } from "../../../client/queries/health.ts";
import {
  formatAffected,
  formatApplicationHealth,
  formatBlocked,
  formatCause,
  formatSeverity,
} from "../../../format/health.ts";
import { formatNodeWarningLines } from "../../../format/resource-warnings.ts";
import { defined } from "../../../model/assert.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { groupByApplication, groupByCause } from "../../../model/problems/health-groups.ts";
import { needsAttention, type Health, type RatedDeployment } from "../../../model/problems/health.ts";
import { allPortsOf } from "../../../model/network/published-aliases.ts";
import { findEndedBackups } from "../../../client/queries/ended-backups.ts";
import { asWarnings, missingBackupLines } from "../../volumes/backups/warnings.ts";

type Row = DiagnosedDeployment & { readonly health: Health };

export function registerPs(program: Program, context: CliContext): void {
  program
    .command("ps")
    .option("-A, --all-namespaces", "list the deployments of all namespaces")
    .option("--volumes", "list only the shared replicated volumes")
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      let namespace = options.allNamespaces === true ? undefined : flags.namespace;
      const client = connect(flags, context);
      let listed = await client.deployments(namespace);
      const isTable = flags.json !== true && options.volumes !== true;
      if (
        listed.length === 0 &&
        isTable &&
        namespace !== undefined &&
        !explicitNamespace(command, flags, context)
      ) {
        const project = await deployedFolderProject(context, client, namespace);
        if (project !== undefined) {
          ({ namespace, listed } = project);
          await context.console.writeError(project.note);
        }
      }
      const views = listed.map(withPlaceholders);
      const diagnosisContext = await diagnosisContextOf(client, views);
      const diagnosed = views.map((view) => withProblems(view, diagnosisContext));
      const holders = diagnosed.filter(isHolder);
      const volumeTable = (): string => formatVolumeTable(holders, views);
      if (options.volumes === true)
        return show(
          context,
          flags,
          holders.map((holder) => sharedVolumeView(holder, views)),
          volumeTable,
        );
      const related = await readRelatedState(
        client,
        views.map(({ spec }) => spec),
      );
      const rated = rateListed(views, related, diagnosisContext);
      const loss = await readMachineLoss(client, {
        listed: views,
        network: diagnosisContext.network,
        related,
        rated,
      });
      const ratedOf = (view: DeploymentView): RatedDeployment =>
        defined(rated.get(deploymentName(view)), "a rating");
      const isTerminal = context.console.isOutputTerminal ?? context.console.terminal !== undefined;
      await show(
        context,
        flags,
        diagnosed
          .filter((view) => !isHolder(view))
          .map((view) => ({
            ...withVolumes(view, holders, views),
            ...machineLossField(loss, view),
            ...exposureField(view),
            health: ratedOf(view).health,
          })),
        (shown) =>
          `${formatDeployments(shown, loss, isTerminal)}${holders.length === 0 ? "" : `\n${volumeTable()}`}`,
      );
      if (flags.json === true) return;
      // Standard output stays a table, for scripts.
      await context.console.writeError(
        formatHealth(views.map(ratedOf)) + formatWarnings(related.nodes) + formatMachineLoss(loss),
      );
      const stores = await listStores(client, namespace);
      const ended = await findEndedBackups(client, stores, listed);
      await context.console.writeError(asWarnings(missingBackupLines(ended, listed)));
      const problem = formatMissingVoters(stores);
      if (problem !== undefined)
        await context.console.writeError(`warning: ${problem}: ${missingVotersAdvice}\n`);
      if (views.length === 0 && namespace !== undefined)
        await printOtherNamespaces(context, client, namespace);
    });
}

/** Maximum number of namespaces or warnings that are listed after the table. */
const namedMax = 5;

/**
 * Prints a note that lists the namespaces with deployments. A Compose project gets its own namespace, so
 * users often look for its services in the wrong namespace.
 */
async function printOtherNamespaces(
  { console }: CliContext,
  client: MusterClient,
  namespace: string,
): Promise<void> {
  const others = [...new Set((await client.deployments(undefined)).map((view) => view.namespace))].toSorted();
  const [first] = others;
  if (first === undefined) return;
  const named = `${others.slice(0, namedMax).join(", ")}${others.length > namedMax ? " and others" : ""}`;
  await console.writeError(
    `note: the namespace ${namespace} is empty, but there are deployments in ${named}: use -n ${first}, or -A for all namespaces\n`,
  );
}

/** Says whether each application with a problem serves, and lists the affected deployments by cause. */
function formatHealth(rated: readonly RatedDeployment[]): string {
  const applications = groupByApplication(rated).filter(
    ({ severity, serving }) => needsAttention(severity) && serving !== "idle",
  );
  const causes = groupByCause(rated).flatMap((group) => [
    `cause: ${formatCause(group)}`,
    ...formatAffected(group).map((line) => `  ${line}`),
  ]);
  return [...applications.map(formatApplicationHealth), ...causes].map((line) => `${line}\n`).join("");
}

function formatWarnings(nodes: readonly NodeView[] = []): string {
  const lines = nodes.flatMap(formatNodeWarningLines);
  const more = lines.length - namedMax;
  return lines.slice(0, namedMax).join("") + (more > 0 ? `and ${more} more, which muster nodes lists\n` : "");
}

/** Scripts rely on the columns and on the order of the rows, so only a terminal gets APPLICATION and HEALTH. */
function formatDeployments(rows: readonly Row[], loss: LossAnswer, isTerminal: boolean): string {
  const groups = Map.groupBy(rows, ({ namespace, spec }) => `${namespace}/${spec.application ?? ""}`);
  const views = isTerminal ? [...groups.values()].flat() : rows;
  const hasApplications = isTerminal && groups.size > new Set(rows.map(({ namespace }) => namespace)).size;
  const hasHealth = isTerminal && rows.some(({ health }) => needsAttention(health.severity));
  const ports = views.map(({ spec, replicas }) =>
    formatPublishedPorts({ ...spec, ports: allPortsOf(spec) }, replicas)
      .join(",")
      .replaceAll(" ", ""),
  );
  const hasPorts = ports.some((text) => text !== "");
  const restarts = views.map(({ replicas }) => replicas.reduce((sum, one) => sum + one.restarts, 0));
  const hasRestarts = restarts.some((count) => count > 0);
  const hasScale = views.some((view) => scaleCell(view) !== "");
  const vms = views.map(({ replicas }) =>
    formatVmStarts(replicas.flatMap(({ phase, containers }) => (phase === "broken" ? [] : containers))),
  );
  const hasVms = vms.some((text) => text !== "");
  const copies = views.map((view) => formatBriefCopies(view.copies ?? []));
  const hasCopies = copies.some((text) => text !== "");
  const critical = views.map((view) => formatStopsWithout(loss, view));
  // Without replicated volumes, the column would only repeat NODES.
  const hasCritical =
    (hasCopies || views.some(({ spec }) => isGuest(spec.template))) && critical.some((text) => text !== "");
  return formatTable(
    [
      "NAMESPACE",
      ...(hasApplications ? ["APPLICATION"] : []),
      "NAME",
      ...(hasHealth ? ["HEALTH"] : []),
      "RUNNING",
      ...(hasScale ? ["SCALE"] : []),
      "IMAGE",
      "NODES",
      ...(hasCopies ? ["COPIES"] : []),
      ...(hasCritical ? ["STOPS WITHOUT"] : []),
      ...(hasVms ? ["VM"] : []),
      ...(hasPorts ? ["PORTS"] : []),
      ...(hasRestarts ? ["RESTARTS"] : []),
      "STATUS",
    ],
    views.map((view, at) => [
      view.namespace,
      ...(hasApplications ? [view.spec.application ?? ""] : []),
      view.name,
      ...(hasHealth ? [view.health.severity === "down" ? "DOWN" : formatSeverity(view.health)] : []),
      `${view.running}/${view.desired}`,
      ...(hasScale ? [scaleCell(view)] : []),
      runningImages(view).join(","),
      [...new Set(view.replicas.map((replica) => replica.nodeName))].toSorted().join(","),
      ...(hasCopies ? [copies[at] ?? ""] : []),
      ...(hasCritical ? [critical[at] ?? ""] : []),
      ...(hasVms ? [vms[at] ?? ""] : []),
      ...(hasPorts ? [ports[at] ?? ""] : []),
      ...(hasRestarts ? [`${restarts[at]}`] : []),
      // The status is the last column because it can be long.
      statusCell(
        view,
        hasHealth || view.health.blocker !== undefined ? formatBlocked(view.health) : undefined,
      ),
    ]),
  );
}

/**
 * Formats the STATUS cell, including a note for each config or secret whose newest version was rolled back.
 * If the cell already reports the failed rollout, the notes omit the cause, to avoid repeating it.
 */
function statusCell(view: DiagnosedDeployment, blocked: string | undefined): string {
  const isFailureShown = view.troubles.some(({ kind }) => kind === "version-failed");
  const stays = formatDeclinedConfigs(view.spec.template, formatReason).map((text) =>
    isFailureShown ? text.replace(/:.*/s, "") : text,
  );
  const status =
    blocked === undefined
      ? [formatStatus(view, view.troubles)]
      : [blocked, ...formatBriefProblems(view, view.troubles)];
  return [...status, ...stays].join("; ");
}

/**
 * Formats the SCALE cell, such as `2-10, cpu 93%/60%`: the replica range, the current load and the target
 * load.
 */
function scaleCell({ scale, spec: { sleep } }: DeploymentView): string {
  if (scale === undefined) return sleep === undefined ? "" : "0-1";
  const load = scale.loadPercent === undefined ? "?" : `${scale.loadPercent}%`;
  return `${sleep === undefined ? scale.min : 0}-${scale.max}, cpu ${load}/${scale.cpuPercent}%`;
}

/**
 * Returns the images that the replicas run, with the declared image last. Without replicas, returns only the
 * declared image.
 */
function runningImages({ replicas, rollout, spec, templateHash }: DeploymentView): readonly string[] {
  const runningHashes = new Set(
    replicas.filter(({ phase }) => phase !== "broken").map((one) => one.templateHash),
  );
  const former = (rollout?.former ?? [])
    .filter((one) => runningHashes.has(one.templateHash))
    .map(({ images }) => images);
  const declared =
    runningHashes.has(templateHash) || former.length === 0 ? [formatImages(spec.template)] : [];
  return [...new Set([...former, ...declared])];
}
