import * as v from "valibot";
import type { RemoteCommand } from "../../client/ssh/remote-muster.ts";
import { dockerFindings } from "../../doctor/docker-findings.ts";
import { examine } from "../../doctor/examine.ts";
import type { Finding } from "../../doctor/finding.ts";
import { gatherFacts } from "../../doctor/gather.ts";
import { queryAgent } from "../../doctor/query-agent.ts";
import { checkTaskLimits } from "../../doctor/task-limits.ts";
import type { CliContext } from "../terminal/console.ts";
import { exitCodes } from "../terminal/failure.ts";
import { defaultPort, flag, parseAddress } from "../terminal/flags.ts";
import { dataDirectoryOf, show, socketOf, type AgentFlags, type Program } from "../root.ts";
import { formatTable } from "../terminal/table.ts";
import { examinationSchema } from "./examination-schema.ts";
import { selfCommand } from "./self-command.ts";
import { settingsOf } from "./agent/up.ts";
import { nodeOptions } from "./agent/up-settings.ts";
import { cdiFindings, crunFindings, runtimeFindings } from "../../doctor/runtime-findings.ts";
import { copiesFinding } from "../../doctor/copies-finding.ts";

/** The output of `--json`. */
interface Examination {
  /** Whether an agent can run here. Warnings are ignored. */
  readonly ok: boolean;
  readonly findings: readonly Finding[];
}

interface DoctorFlags extends AgentFlags {
  readonly config?: string;
  readonly listen?: string;
}

export function registerDoctor(program: Program, context: CliContext): void {
  program
    .command("doctor")
    .option("--config <file>", "the agent's settings file, used to find its listen address and runtimes")
    .option(
      "--listen <address>",
      `address that the agent will listen on (default: from the settings, or [::]:${defaultPort})`,
      flag(parseAddress),
    )
    .action(async (_options, command) => {
      const flags = command.optsWithGlobals();
      const { examination, isAgentRunning } =
        context.remote === undefined
          ? await examineHere(flags, context)
          : {
              examination: await context.remote.run(remoteDoctor(flags)),
              isAgentRunning: context.remote.isOpen(),
            };
      await show(context, flags, examination, () => formatExamination(examination, isAgentRunning));
      if (!examination.ok) context.exitCode = exitCodes.refused;
    });
}

async function examineHere(
  flags: DoctorFlags,
  context: CliContext,
): Promise<{ examination: Examination; isAgentRunning: boolean }> {
  const { listen } = flags;
  const { config } = await settingsOf(flags, listen === undefined ? {} : { listen }, context);
  const options = nodeOptions(config, dataDirectoryOf(flags, context));
  const { missingByRuntime, missingForCopies, unusableForCopies, writableMountProblem, ...node } =
    await import("../../node/compose.ts");
  const facts = await gatherFacts({
    missingCgroupFeatures: node.missingCgroupFeatures(node.readCgroupTree()),
    dataDirectory: options.dataDirectory,
    port: Number(/:(\d+)$/.exec(options.listen)?.[1] ?? defaultPort),
    listeners: options,
    agent: await queryAgent(socketOf(flags, context)),
  });
  const findings = [
    ...examine(facts),
    await checkTaskLimits(),
    ...crunFindings(facts.userId === 0 ? await node.probeCrun(selfCommand()) : undefined, facts),
    ...runtimeFindings(
      missingByRuntime(options),
      options.refuseRuntimes,
      writableMountProblem(options.vmDir) !== undefined,
    ),
    ...cdiFindings(node.cdiInventory()),
    ...(await dockerFindings(options)),
    copiesFinding(missingForCopies(), options.dataDirectory, await unusableForCopies()),
  ];
  const ok = findings.every(({ status }) => status !== "failed");
  return { examination: { ok, findings }, isAgentRunning: facts.agentPid !== undefined };
}

/** Builds the remote `doctor` command. The `--config` path names a file on the remote machine. */
function remoteDoctor({ config, listen }: DoctorFlags): RemoteCommand<Examination> {
  return {
    words: [
      "doctor",
      ...(config === undefined ? [] : [`--config=${config}`]),
      ...(listen === undefined ? [] : [`--listen=${listen}`]),
    ],
    bySudo: "doctor",
    read(out) {
      const read = v.safeParse(examinationSchema, out.toString());
      return read.success ? read.output : undefined;
    },
  };
}

const statusLabels = { ok: "ok", warning: "WARNING", failed: "FAILED" } as const;

export function formatExamination({ findings }: Examination, isAgentRunning: boolean): string {
  const table = formatTable(
    ["", "CHECK", "FOUND"],
    findings.map(({ check, status, detail }) => [statusLabels[status], check, detail]),
  );
  const advised = findings.filter(({ advice }) => advice !== undefined);
  const advice = advised
    .map(({ check, advice: text = "" }) => `  ${check}: ${text.replaceAll("\n", "\n    ")}\n`)
    .join("");
  const count = findings.filter(({ status }) => status === "failed").length;
  const success = isAgentRunning
    ? "This machine's agent is running.\n"
    : "This machine can run an agent: muster up --detach\n";
  const verdict =
    count === 0
      ? success
      : `This machine cannot run an agent yet: ${count} ${count === 1 ? "check" : "checks"} failed.\n`;
  return `${table}\n${advice === "" ? "" : `What to do:\n${advice}\n`}${verdict}`;
}
