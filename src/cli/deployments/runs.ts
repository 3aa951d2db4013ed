/** `muster runs`: lists the runs of jobs, and starts or stops a run. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { defined } from "../../model/assert.ts";
import type { RunsView, RunView } from "../../model/jobs/job.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { listedNamespace } from "./folder-project.ts";
import { refuseEditedJob, viewInProject } from "./project-edits.ts";
import { noteUnknown } from "./status/incomplete-list-note.ts";
import { formatRunTime } from "../../format/duration.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { formatDueTime, formatRunResult, formatRunWait, formatUntilDue } from "../../format/job-status.ts";
import { runFailure } from "../../client/waiting/job-progress.ts";
import { waitUntilOver } from "../../client/waiting/run-wait.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { printRunCrashOutput } from "./status/crash-output.ts";
import { waitWithProgress } from "./wait-with-progress.ts";

const nameArgument = ["<name>", "NAME or NAMESPACE/NAME"] as const;
const timeoutOption = [
  "--timeout <duration>",
  "how long to wait (default: no limit)",
  flag(parseDuration),
] as const;
const headings = ["RUN", "DUE", "BEGUN", "TOOK", "TRIES", "NODE", "RESULT"];

export function registerRuns(program: Program, context: CliContext): void {
  const runs = program
    .command("runs")
    .helpCommand(false)
    .argument("[name]", "NAME or NAMESPACE/NAME (default: the newest run of each job)")
    .option("-A, --all-namespaces", "list the jobs of all namespaces (without a name)")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      if (name === undefined) {
        const views = await client.deployments(
          options.allNamespaces === true ? undefined : await listedNamespace(context, command, flags),
        );
        const jobs = views.filter(isKnown).filter(({ spec }) => workloadOf(spec).kind === "job");
        const json = jobs.map(({ namespace, name: own, job }) => ({ namespace, name: own, ...job }));
        await show(context, flags, json, () => formatJobs(jobs));
        await noteUnknown(context, views);
        return;
      }
      const key = deploymentTarget(name, flags.namespace);
      const [listed, view] = await Promise.all([client.runs(key), client.inspect(key)]);
      await show(context, flags, listed, () => formatRuns(listed, zoneOf(view)) + waitLine(view));
    });
  const waitForRun = (client: MusterClient, key: DeploymentKey, run: number, timeoutMs = Infinity) =>
    waitWithProgress(context, timeoutMs, (wait) => waitUntilOver(client, key, run, wait));
  runs
    .command("begin")
    .description("start a run now, in addition to the scheduled runs")
    .argument(...nameArgument)
    .option("--wait", "wait until the run finishes; exit with 1 unless it succeeded")
    .option(...timeoutOption)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = deploymentTarget(name, flags.namespace);
      const view = await viewInProject(context, client, key);
      if (view !== undefined) await refuseEditedJob(context, client, view);
      const response = await client.beginRun(key);
      const number = defined(response.run, "the number of the run");
      const about = `${deploymentName(key)}: run ${number}`;
      if (options.wait !== true) {
        await show(context, flags, { ...key, ...response }, () => `${about} begins\n`);
        return;
      }
      const run = await waitForRun(client, key, number, options.timeout);
      if (run.result !== "ok") {
        if (flags.json !== true) await printRunCrashOutput(context, client, key, run.number);
        throw runFailure(key, run);
      }
      await show(context, flags, { ...key, ...run }, () => `${about} ok after ${elapsedOf(run)}\n`);
    });
  runs
    .command("end")
    .description("stop the active run; later scheduled runs are not affected")
    .argument(...nameArgument)
    .option("--wait", "wait until the run has stopped")
    .option(...timeoutOption)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = deploymentTarget(name, flags.namespace);
      const response = await client.endRun(key);
      const number = defined(response.run, "the number of the run");
      if (options.wait === true) await waitForRun(client, key, number, options.timeout);
      const text = `${deploymentName(key)}: run ${number} ${options.wait === true ? "has ended" : "ends"}\n`;
      await show(context, flags, { ...key, ...response }, () => text);
    });
}

function zoneOf({ spec }: DeploymentView): string {
  return spec.job?.timeZone ?? "UTC";
}

function formatRuns({ runs, nextDueMs }: RunsView, zone: string): string {
  const table = formatTable(
    headings,
    runs.map((run) => cellsOf(run, zone)),
  );
  if (nextDueMs === undefined) return table;
  return `${table}next: ${formatDueTime(nextDueMs, zone)}, ${formatUntilDue(nextDueMs, Date.now())}\n`;
}

function formatJobs(jobs: readonly DeploymentView[]): string {
  const rows = jobs.map((view) => {
    const { working, last, nextDueMs } = view.job ?? {};
    const run = working ?? last;
    return [
      view.namespace,
      view.name,
      nextDueMs === undefined ? "" : formatDueTime(nextDueMs, zoneOf(view)),
      ...(run === undefined ? headings.map(() => "") : cellsOf(run, zoneOf(view))),
    ];
  });
  return formatTable(["NAMESPACE", "NAME", "NEXT", ...headings], rows) + jobs.map(waitLine).join("");
}

function waitLine(view: DeploymentView): string {
  return view.wait === undefined ? "" : `${deploymentName(view)} ${formatRunWait(view.wait, Date.now())}\n`;
}

function cellsOf(run: RunView, zone: string): readonly string[] {
  const { number, dueMs, untilMs, begunMs, tries, nodeNames, cause, by } = run;
  const remarks = [
    ...(untilMs === undefined ? [] : [`all times until ${formatDueTime(untilMs, zone)}`]),
    ...(cause === "asked" ? [`started ${by === undefined ? "manually" : `by ${by}`}`] : []),
    ...(run.isOfOtherSide === true ? ["on the other side of a network partition"] : []),
  ];
  return [
    `${number}`,
    formatDueTime(dueMs, zone),
    begunMs === undefined ? "" : `+${formatRunTime(begunMs - dueMs)}`,
    begunMs === undefined ? "" : elapsedOf(run),
    tries === 0 ? "" : `${tries}`,
    [...new Set(nodeNames)].join(","),
    `${formatRunResult(run)}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}`,
  ];
}

function elapsedOf({ dueMs, begunMs = dueMs, endedMs = Date.now() }: RunView): string {
  return formatRunTime(endedMs - begunMs);
}
