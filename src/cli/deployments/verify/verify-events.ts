/** `muster events --verify`, for a fleet or for a file. */
import { hash } from "node:crypto";
import { readAtMost } from "../../../client/bounded-input.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { formatCheckpoint, type Checkpoint } from "../../../model/history/chain.ts";
import type { Verification } from "../../../model/history/verification.ts";
import { verifyExport, type ExportedEvent } from "../../../model/history/verify-export.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { connect, show, type Program } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { exitCodes, usageFailure } from "../../terminal/failure.ts";
import { deploymentTarget } from "../../terminal/target.ts";
import { readExport } from "./exported-events.ts";

type Flags = ReturnType<Program["opts"]> & { readonly against?: Checkpoint; readonly file?: string };

const fileMebibytesMax = 64;

export async function verifyEvents(
  context: CliContext,
  name: string | undefined,
  flags: Flags,
): Promise<void> {
  const { file, against } = flags;
  const key = name === undefined ? undefined : deploymentTarget(name, flags.namespace);
  let results: readonly Verification[];
  if (file !== undefined)
    results = verifyFile(await readEvents(context, file), key && deploymentName(key), against);
  else if (key === undefined) throw usageFailure("--verify requires a deployment name or --file");
  else
    results = [
      await connect(flags, context).verifyEvents(key, {
        ...(against && { against: formatCheckpoint(against) }),
      }),
    ];
  if (results.some(({ verdict }) => verdict !== "intact")) context.exitCode = exitCodes.refused;
  await show(context, flags, results, (all) => all.map((one) => formatResult(one, against)).join(""));
}

function fileFailure(
  message: string,
  next = "pass the output of muster events --json, or the messages of the NATS add-on",
): CommandFailure {
  return new CommandFailure({ code: "invalid-request", message, next });
}

async function readEvents({ console }: CliContext, path: string): Promise<readonly ExportedEvent[]> {
  const [source, label] = path === "-" ? [console.input(), "standard input"] : [path, path];
  const bytes = await readAtMost(source, fileMebibytesMax * 2 ** 20, console.interrupted).catch(
    (error: unknown) => {
      throw error instanceof CommandFailure
        ? error
        : fileFailure(`cannot read ${label}: ${errorMessage(error)}`);
    },
  );
  if (bytes === undefined)
    throw fileFailure(
      `${label} is larger than ${fileMebibytesMax} MiB`,
      "split it by deployment, or into parts that overlap by one event",
    );
  const events = readExport(bytes);
  if (!events.ok) throw fileFailure(`${label}: ${events.error}`);
  return events.value;
}

function verifyFile(
  events: readonly ExportedEvent[],
  only: string | undefined,
  against: Checkpoint | undefined,
): readonly Verification[] {
  const histories = [...Map.groupBy(events, ({ deployment }) => deployment)].filter(
    ([name]) => name === (only ?? name),
  );
  if (histories.length === 0) throw fileFailure(`the file has no events of ${only ?? "any deployment"}`);
  if (histories.length > 1 && against !== undefined)
    throw usageFailure(
      `--against applies to one deployment, but the file has ${histories.length}`,
      "add the deployment's name",
    );
  return histories.map(([name, own]) => verifyExport(name, own, against, (text) => hash("sha256", text)));
}

function formatResult(
  { deployment, verdict, events, nodes, head, findings }: Verification,
  against: Checkpoint | undefined,
): string {
  const where = nodes.length === 0 ? "" : ` on ${nodes.join(", ")}`;
  const lines = [
    `${sanitize(deployment)}: ${verdict} (${events} ${events === 1 ? "event" : "events"}${where})`,
    ...findings.map(({ kind, message }) => `  ${kind}: ${message}`),
    ...(verdict === "intact" && against !== undefined ? [`  matches: ${formatCheckpoint(against)}`] : []),
    ...(head === undefined ? [] : [`  newest: ${formatCheckpoint(head)}`]),
  ];
  return `${lines.join("\n")}\n`;
}
